"""Print the changelog's section for a tag. Fails if the project isn't ready for that tag.

Usage: python tools/release_notes.py TAG REPOSITORY_URL
"""

import re
import sys
import tomllib
from pathlib import Path


def main(tag: str, repository_url: str) -> None:
    version = tomllib.loads(Path("pyproject.toml").read_text())["project"]["version"]
    if tag != f"v{version}":
        sys.exit(f"the tag is {tag}, but pyproject.toml has the version {version}")
    sections = re.split(r"(?m)^## \[?([^\]\s]+).*\n", Path("CHANGELOG.md").read_text())
    notes = dict(zip(sections[1::2], sections[2::2], strict=True)).get(version, "").strip()
    if not notes:
        sys.exit(f"CHANGELOG.md has no entries under the heading `## {version}`")
    # On the page of a release, relative links don't lead to the repository's files.
    print(re.sub(r"\]\((?![a-z]+:|#)", f"]({repository_url}/blob/{tag}/", notes))


if __name__ == "__main__":
    main(*sys.argv[1:])
