"""The container image works without root permissions, and with a read-only root."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import grimp
import pytest

from foretell.model.finding import NOT_VALIDATED
from foretell.operator.client.config import load_context
from tests.support.kubernetes.policies import policy, web
from tests.support.operator.cluster import EXAMPLES, RUNNER_IMAGE, Cluster
from tests.support.operator.scenario import Scenario
from tests.support.tools.build import TOOLS
from tests.support.tools.image import Image
from tests.support.waiting import TIMEOUT

_ENTER_POD = """
mkdir proc dev
touch dev/null
install --mode=666 /dev/null dev/termination-log
chmod 777 tmp captf/work
mount --bind /dev/null dev/null
mount --types proc proc proc
exec chroot "$@"
"""


def run(image: Image, *argv: str, **env: str) -> str:
    command = image.make_command(*argv, **env)
    process = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


def test_the_user_is_not_root_and_can_only_write_to_tmp(image: Image) -> None:
    script = "id -un; find /tmp /opt /usr /var/lib/foretell -type d -writable"
    assert run(image, "sh", "-ec", script).split() == ["foretell", "/tmp"]


def test_it_plans_a_chart_and_evaluates_rules_without_downloads(image: Image) -> None:
    assert "FORETELL_DOWNLOAD_TOOLS=false" in image.config["Env"]
    report = run(image, *image.config["Entrypoint"], "demo")
    assert "Denied on production by `two-replicas`" in report
    assert NOT_VALIDATED not in report


def test_a_kyverno_policy_refuses_a_change(image: Image) -> None:
    script = """
        git init --quiet /tmp/shop && cd /tmp/shop && mkdir k8s
        echo "$POLICY" > k8s/policy.yaml
        echo "$OLD" > k8s/web.yaml
        git add . && git -c user.name=Tester -c user.email=tester@example.com commit --quiet -m web
        echo "$NEW" > k8s/web.yaml
        foretell plan --base HEAD || echo "exit code $?"
    """
    objects = {"POLICY": policy(), "OLD": web("1.0.0"), "NEW": web("1.0.1")}
    variables = {name: json.dumps(value) for name, value in objects.items()}

    report = run(image, "sh", "-ec", script, **variables)

    assert "Bad tag" in report
    assert report.endswith("exit code 3\n")


def test_it_has_kustomize_and_ssh(image: Image) -> None:
    assert run(image, "kustomize", "version").strip() == f"v{TOOLS['kustomize'].version}"
    assert "user foretell" in run(image, "ssh", "-G", "localhost")


def test_it_has_no_tools_for_development(image: Image) -> None:
    directories = ("opt/foretell/bin", "usr/local/bin", "usr/bin")
    tools = {path.name for directory in directories for path in (image.root / directory).iterdir()}
    assert tools & {"foretell", "pip", "uv", "gcc", "pytest", "mypy"} == {"foretell"}


def test_python_compiles_no_module_at_startup(image: Image) -> None:
    log = run(image, "sh", "-c", "foretell plan --help 2>&1", PYTHONVERBOSE="1")
    loaded = [line for line in log.splitlines() if line.startswith("# code object from")]
    assert any("/foretell/cli/" in line for line in loaded)
    assert [line for line in loaded if ".pyc" not in line] == []


def test_stripped_libraries_still_work(image: Image) -> None:
    code = "import _gojsonnet, tree_sitter; print(_gojsonnet.evaluate_snippet('', '6 * 7'))"
    assert run(image, "python", "-c", code).strip() == "42"


def test_the_runner_has_every_library_that_it_may_import(image: Image) -> None:
    graph = grimp.build_graph("foretell", include_external_packages=True, cache_dir=None)
    imported = {name.split(".")[0] for name in graph.find_upstream_modules("foretell.cli.runner")}
    bundled = {path.stem for path in (image.root / "opt/runner/python/packages").iterdir()}
    assert imported - sys.stdlib_module_names <= bundled


def mount_service_account(cluster: Cluster, namespace: str, root: Path) -> dict[str, str]:
    """Write the credentials that a kubelet gives to a pod, and return its variables."""
    context = load_context("", {"KUBECONFIG": str(cluster.log_in(namespace, "captf-runner"))})
    directory = root / "var/run/secrets/kubernetes.io/serviceaccount"
    directory.mkdir(parents=True)
    (directory / "token").write_text(context.settings["token"])
    shutil.copy(context.settings["certificate-authority"], directory / "ca.crt")
    host, port = context.server.removeprefix("https://").split(":")
    return {"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}


def run_unchanged_pod(scenario: Scenario, image: Image, root: Path) -> str:
    """Run both containers of the Job in chroots, and return the termination message."""
    pod = scenario.job["spec"]["template"]["spec"]
    [init], [container] = pod["initContainers"], pod["containers"]
    user = "--userspec={runAsUser}:{fsGroup}".format_map(pod["securityContext"])
    scenario.namespace.write_pod_files(pod, scenario.module, root)
    shutil.copy(scenario.runtime, root / "captf/runtime")
    for loader in Path("/").glob("lib*/ld-linux*.so*"):  # conda-forge's build needs it, but no libc
        (root / loader.parent.name).mkdir(exist_ok=True)
        shutil.copy(loader, root / loader.parent.name)
    environment = mount_service_account(scenario.cluster, scenario.namespace.name, root)
    environment |= {variable["name"]: variable["value"] for variable in container["env"]}
    subprocess.run(["chmod", "-R", "a+rX", root], check=True)

    assert init["image"] == RUNNER_IMAGE
    volume = init["volumeMounts"][0]["mountPath"][1:]
    subprocess.run(["install", "-d", "--mode=777", image.root / volume], check=True)
    subprocess.run(["chroot", user, image.root, *init["command"]], check=True)
    shutil.copytree(image.root / volume, root / volume, symlinks=True, dirs_exist_ok=True)
    shutil.rmtree(image.root / "captf")  # other tests share the image

    enter = ["unshare", "--mount", "sh", "-ec", _ENTER_POD, "sh", user, "."]
    argv = [*enter, *container["command"], *container["args"]]
    subprocess.run(argv, cwd=root, env=environment | {"PATH": os.environ["PATH"]}, check=True)
    return (root / "dev/termination-log").read_text()


async def test_a_job_needs_only_a_module_and_opentofu(image, cluster, manager_client, tmp_path):
    scenario = Scenario(cluster, manager_client)
    scenario.cloud["exports"] = {"zone": "a"}
    await scenario.create()
    scenario.namespace.end_pod(scenario.job, 0, run_unchanged_pod(scenario, image, tmp_path))
    await scenario.end_job()
    assert scenario.document["status"]["exports"] == {"zone": "a"}


def test_the_example_containerfile_builds_a_module_image(real_tool, tmp_path):
    """No registry is reachable, so one image with only OpenTofu replaces both base images."""
    if os.geteuid() != 0:
        pytest.skip("building an image needs root permissions")
    # The default driver leaves mounts behind, which pytest can't delete.
    storage = [f"--root={tmp_path}/images", f"--runroot={tmp_path}/run", "--storage-driver=vfs"]

    def buildah(*arguments: str | Path) -> str:
        command = [real_tool("buildah"), *storage, *arguments]
        environment = os.environ | {"BUILDAH_ISOLATION": "chroot"}
        return subprocess.check_output(command, env=environment, text=True).strip()

    base = buildah("from", "scratch")
    buildah("copy", base, real_tool("tofu"), "/usr/local/bin/tofu")
    for loader in Path("/").glob("lib*/ld-linux*.so*"):
        buildah("copy", base, loader.resolve(), loader)
    buildah("commit", "--rm", base, "base")
    bases = [f"--build-arg={name}_IMAGE=localhost/base" for name in ("BASE", "TOFU")]
    buildah("build", *bases, "--tag=module", f"--file={EXAMPLES}/Containerfile", EXAMPLES / "pool")
    container = buildah("from", "module")
    try:
        validate = ["/captf/runtime", "-chdir=/captf/module", "validate"]
        assert "The configuration is valid" in buildah("run", container, *validate)
    finally:
        buildah("rm", container)
