"""`foretell inventory schema`: print the JSON Schema of inventory files."""

import typer

from foretell.cli.editor_schema import format_schema


def schema() -> None:
    """Print the JSON Schema of inventory files, for editors.

    Example:  foretell inventory schema > .foretell.schema.json
    """
    typer.echo(format_schema())
