"""Give helm a copy of a chart without the pointers of Git LFS: see `kubernetes/lfs.py`."""

from pathlib import Path

from foretell.frozen import Frozen
from foretell.kubernetes.helm.files.archives import read_chart_files, read_loaded_files
from foretell.kubernetes.helm.files.data_files import select_readable_files
from foretell.kubernetes.helm.files.metadata import find_chart_directory
from foretell.kubernetes.helm.files.values_schema import SCHEMA_FILE
from foretell.kubernetes.lfs import ReplacedPointer, reject_pointer
from foretell.text.lfs import PLACEHOLDER, is_lfs_pointer
from foretell.text.paths import join


class ChartPointers(Frozen):
    """The pointers that Helm loads with a chart.

    Attributes:
        read: The CRDs, and the files that a template may read.
        unnamed: The others, such as an icon. Only a value for `tpl` could read them.
    """

    read: tuple[ReplacedPointer, ...] = ()
    unnamed: tuple[ReplacedPointer, ...] = ()


def replace_pointers(chart: Path, directory: str) -> tuple[dict[str, bytes], ChartPointers]:
    """Return the files of a chart with placeholders. Raises NotRenderable if Helm parses one.

    Args:
        directory: The chart's path in the repository. `chart` may be a copy of it.
    """
    files = read_chart_files(chart)
    loaded = read_loaded_files(chart)
    names = {name for name in files.keys() & loaded.keys() if is_lfs_pointer(files[name])}
    readable = select_readable_files(names, loaded)

    replaced = {}
    read = []
    unnamed = []
    for name in sorted(names):
        path = join(directory, name)
        own_name = name.removeprefix(find_chart_directory(name))
        if own_name.startswith("templates/") or own_name == SCHEMA_FILE:
            reject_pointer(files[name], path)

        is_crd = own_name.startswith("crds/")
        replaced[name] = b"" if is_crd else PLACEHOLDER
        pointer = ReplacedPointer(path, files[name], has_crds=is_crd)
        if is_crd or name in readable:
            read.append(pointer)
        else:
            unnamed.append(pointer)
    return files | replaced, ChartPointers(tuple(read), tuple(unnamed))
