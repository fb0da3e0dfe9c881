"""The cache of the GitHub Action: Foretell itself, tools, providers and charts.

Usage, in the steps of `action.yml`: python -I action_cache.py find|unpack|fill

The cache is one archive, whose key ends with its SHA-256. Only the default branch saves it. A pull
request can save anything under the same key, and its later jobs would get that. So a job asks the
API for the default branch's key, and unpacks only an archive that matches it. See ADR 16.

It runs before Foretell is installed, so it uses only the standard library.
"""

import hashlib
import json
import os
import subprocess
import sys
import tempfile
from contextlib import suppress
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen

ACTION = Path(__file__).resolve().parents[1]
TEMP = Path(os.environ["RUNNER_TEMP"])
ARCHIVE, ENVIRONMENT, DOWNLOADS = (TEMP / f"foretell{end}" for end in (".tar", "", "-downloads"))
MAX_AGE = timedelta(days=2)
"""Longer than the time between two jobs for drift, whose cache also has the providers."""
FILL_SECONDS = 900
PUBLIC_VARIABLES = (
    *("PATH", "LD_LIBRARY_PATH", "LANG", "SSL_CERT_FILE", "SSL_CERT_DIR", "KUBEBUILDER_ASSETS"),
    *("HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "https_proxy", "http_proxy", "no_proxy"),
    *("FORETELL_DOWNLOAD_TOOLS", "FORETELL_TOOL_CHANNEL"),
)


def find() -> dict[str, str]:
    """Return the `key` to restore, or the `prefix` of a key to save, or nothing."""
    # Only GNU tar reads TAR_OPTIONS, which keeps actions/cache from unpacking.
    if b"GNU tar" not in subprocess.run(["tar", "--version"], capture_output=True).stdout:
        return {}
    prefix = make_prefix()
    try:
        key, age = find_newest(prefix, os.environ["MAIN"])
    except (OSError, HTTPException, ValueError, KeyError) as error:
        print(f"Not using the cache, which needs the permission `actions: read`: {error}")
        return {}
    if os.environ["MODE"] == "restore":
        if not key:
            print("The default branch has saved no cache yet for this version of Foretell.")
        return {"key": key}
    return {"prefix": prefix} if os.environ["COMMAND"] == "drift" or age > MAX_AGE else {}


def make_prefix() -> str:
    """Return a key for this Foretell, Python, machine and inventory."""
    names = (
        "ImageOS",
        "RUNNER_OS",
        "RUNNER_ARCH",
        "RUNNER_TEMP",
        "DIRECTORY",
        "FILE",
        "DEPLOYMENT",
    )
    digest = hashlib.sha256(repr([sys.executable, *map(os.getenv, names)]).encode())
    for pattern in ("action.yml", "tools/action_cache.py", "*.toml", "*.lock", "src/**/*"):
        for path in sorted(filter(Path.is_file, ACTION.glob(pattern))):
            digest.update(f"{path.relative_to(ACTION)} {hash_file(path)}\n".encode())
    return f"foretell-{digest.hexdigest()[:32]}-"


def find_newest(prefix: str, branch: str) -> tuple[str, timedelta]:
    """Return the newest key that a branch saved, or "", and its age.

    Source: GitHub's REST API, "List GitHub Actions caches for a repository".
    """
    query = urlencode({"key": prefix, "ref": branch, "sort": "created_at", "direction": "desc"})
    repository = f"{os.environ['GITHUB_API_URL']}/repos/{os.environ['GITHUB_REPOSITORY']}"
    request = Request(f"{repository}/actions/caches?{query}")
    request.add_unredirected_header("Authorization", f"Bearer {os.environ['GITHUB_TOKEN']}")
    with urlopen(request, timeout=20) as response:
        now, entries = parsedate_to_datetime(response.headers["Date"]), json.load(response)
    for entry in entries["actions_caches"]:
        if entry["ref"] == branch and entry["key"].startswith(prefix):
            return entry["key"], now - datetime.fromisoformat(entry["created_at"])
    return "", timedelta.max


def unpack() -> dict[str, str]:
    """Unpack the restored archive if it's the one that the key names."""
    if not ARCHIVE.is_file():
        return {}
    if hash_file(ARCHIVE) != os.environ["KEY"].rpartition("-")[2]:
        print("::warning::Ignored a cache that the default branch didn't save")
        return {}
    remove(ENVIRONMENT, DOWNLOADS)
    subprocess.run(["tar", "--extract", "--file", ARCHIVE, "--directory", TEMP], check=True)
    ARCHIVE.unlink()
    return {"installed": "true"}


def fill() -> dict[str, str]:
    """Download what plans need, write the archive, and return its `key`."""
    remove(DOWNLOADS / "charts")  # a plan with logins may have run
    download_without_logins()
    # The directories in `charts` are unpacked copies, which can come from a private git repository.
    # The names with a dot are their seals.
    charts = filter(Path.is_file, DOWNLOADS.glob("charts/[!.]*"))
    paths = [ENVIRONMENT, DOWNLOADS / "programs", DOWNLOADS / "terraform/providers", *charts]
    names = "".join(f"{path.relative_to(TEMP)}\n" for path in paths if path.exists())
    command = ["tar", "--create", "--file", ARCHIVE, "--directory", TEMP, "--files-from=-"]
    subprocess.run(command, input=names, text=True, check=True)
    return {"key": os.environ["PREFIX"] + hash_file(ARCHIVE)}


def download_without_logins() -> None:
    """Plan the whole branch as if it were new, with none of the job's credentials."""
    with tempfile.TemporaryDirectory() as home:
        env = {name: os.environ[name] for name in PUBLIC_VARIABLES if name in os.environ}
        env |= {"HOME": home, "FORETELL_CACHE_DIR": str(DOWNLOADS)}
        env["FORETELL_TERRAFORM"] = os.devnull  # stops the stacks that set no `bin`
        git = ["git", "-c", "safe.directory=*"]  # in a container, another user owns the clone
        git += ["-c", "user.name=Foretell", "-c", "user.email=foretell@example.com"]
        tree = subprocess.check_output([*git, "mktree"], input="", text=True).strip()
        empty = subprocess.check_output([*git, "commit-tree", "-m", "Empty", tree], text=True)
        command = [ENVIRONMENT / "bin/foretell", "plan", "--local", "--head=HEAD"]
        command += [f"--base={empty.strip()}", f"--deployment={os.environ['DEPLOYMENT']}"]
        command += [f"--file={os.environ['FILE']}"] if os.environ["FILE"] else []
        with suppress(subprocess.TimeoutExpired):  # the downloads so far still help
            subprocess.run(command, env=env, capture_output=True, timeout=FILL_SECONDS)
    tools = sorted(path.name for path in DOWNLOADS.glob("programs/*"))
    charts = len(list(DOWNLOADS.glob("charts/*.tgz")))
    print(f"Charts in the cache: {charts}. Tools: {', '.join(tools) or 'none'}")


def hash_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def remove(*directories: Path) -> None:
    """Delete directories, which can be read-only."""
    for directory in filter(Path.exists, directories):
        subprocess.run(["chmod", "-R", "u+w", directory], check=True)
        subprocess.run(["rm", "-r", directory], check=True)


if __name__ == "__main__":
    outputs = {"find": find, "unpack": unpack, "fill": fill}[sys.argv[1]]()
    with open(os.environ["GITHUB_OUTPUT"], "a") as file:
        file.writelines(f"{name}={value}\n" for name, value in outputs.items())
