"""Give a chart another `.Release.Revision` than 1, which `helm template` has no option for.

A copy of the chart gets one more template that sets the number. All templates share `.Release`, and
Helm renders the one with the deepest path first (`sortTemplates` in pkg/engine/engine.go,
Helm 3.19.0).
"""

import gzip
import shutil
import tarfile
from pathlib import Path

from foretell.kubernetes.helm.helmignore import HELMIGNORE, list_chart_files

_TEMPLATE_PATH = f"templates/{'z/' * 40}revision.yaml"
"""Deeper than any realistic template, including those of nested dependencies."""


def copy_with_revision(chart: Path, directory: Path, revision: int) -> Path:
    """Copy a chart into `directory`, and return the copy. `read_chart` must have accepted it."""
    template = b'{{ $_ := set .Release "Revision" %d }}' % revision
    copy = directory / "revised" / chart.name
    if chart.is_dir():
        # Omit .helmignore, which is already applied and could exclude the new template.
        for name in set(list_chart_files(chart)) - {HELMIGNORE}:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(chart / name, copy / name)
        (copy / _TEMPLATE_PATH).parent.mkdir(parents=True, exist_ok=True)
        (copy / _TEMPLATE_PATH).write_bytes(template)
        return copy

    # Concatenated gzip files unpack as one, so the untrusted archive needn't be opened.
    # Build one tar entry by hand, without the end marker that would hide the chart's own entries.
    member = tarfile.TarInfo(f"chart/{_TEMPLATE_PATH}")
    member.size = len(template)
    entry = member.tobuf() + template.ljust(tarfile.BLOCKSIZE, b"\0")
    copy.parent.mkdir()
    copy.write_bytes(gzip.compress(entry) + chart.read_bytes())
    return copy
