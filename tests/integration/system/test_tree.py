from itertools import product
from pathlib import Path

from foretell.system.tree import join_without_links, safe_join


def test_the_fast_join_agrees_with_the_safe_one_or_declines(tmp_path: Path) -> None:
    root = tmp_path.resolve() / "root"
    (root / "directory/directory").mkdir(parents=True)
    (root / "file").touch()
    (root / "inside").symlink_to("directory/directory")
    (root / "directory/outside").symlink_to(tmp_path)
    names = ("", ".", "..", "file", "directory", "inside", "outside", "missing", "x" * 300, "\0")
    paths = {"/".join(parts) for parts in product(names, repeat=3)}

    joined = {path: result for path in paths if (result := join_without_links(root, path))}

    assert {"directory/../file", "missing/../directory", "./directory/missing"} <= joined.keys()
    assert joined == {path: safe_join(root, path) for path in joined}
