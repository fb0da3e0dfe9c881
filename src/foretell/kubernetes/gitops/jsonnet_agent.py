"""The agent `jsonnet`: see docs/guides/jsonnet.md."""

import json
from dataclasses import replace

from foretell.errors import AgentRejected
from foretell.kubernetes.gitops.manifests_agent import ManifestsAgent
from foretell.kubernetes.jsonnet.source import JsonnetSource, JsonnetVariable
from foretell.kubernetes.sources.config import DirectoryConfig, JsonnetConfig, make_config_reader
from foretell.kubernetes.sources.specs import DeploySpec, GitPath


class JsonnetAgent(ManifestsAgent):
    """Compares a Jsonnet file or a Tanka environment, and what its objects deploy."""

    type = "jsonnet"
    config_reader = make_config_reader(type, JsonnetConfig)
    request_keys = frozenset({"revision"})
    repository_keys = ManifestsAgent.repository_keys | {"extVars", "tlas", "libs", "environment"}
    subject = "the Jsonnet program"

    def _make_deploy_spec(self, config: DirectoryConfig, path: str) -> DeploySpec:
        assert isinstance(config, JsonnetConfig)
        if config.helm or config.exclude or config.images or config.kustomization:
            raise AgentRejected("the agent jsonnet takes no exclude, helm, images or kustomization")
        variables = []
        for is_argument, values in ((False, config.ext_vars), (True, config.tlas)):
            for name, value in values.items():
                is_code = not isinstance(value, str)
                text = json.dumps(value) if is_code else str(value)
                variables.append(
                    JsonnetVariable(name, text, is_code=is_code, is_argument=is_argument)
                )
        source = JsonnetSource(
            GitPath(path),
            tuple(config.libs),
            tuple(variables),
            is_standalone=True,
            environment=config.environment or "",
        )
        return replace(super()._make_deploy_spec(config, path), sources=(source,))
