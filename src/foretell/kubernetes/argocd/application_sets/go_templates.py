"""Use helm to evaluate the Go templates of an ApplicationSet.

Argo CD and Helm both use Go's text/template with the Sprig functions, so Foretell needs no template
engine of its own:

1. `make_chart_values` adapts the templates to Helm, and packs them and their parameters as values.
2. The caller renders the chart in `go_template/`, whose template `argo.run` evaluates every job.
3. `read_chart_output` unpacks the results.

The result must equal that of `Render.Replace` in applicationset/utils/utils.go (Argo CD 3.5.13).
"""

import json
import re
from base64 import b64decode
from collections.abc import Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import cast, get_args

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd.application_sets.go_template_rewriter import rewrite_template
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import GoTemplateJob, MissingKey
from foretell.text.nested import find_strings

GO_TEMPLATE_CHART = Path(__file__).with_name("go_template")
_ERROR_PREFIX = re.compile(r"(?:>|:\d{1,9}\)?):\s")
"""The end of a position in helm's error, such as `at <.name>: ` or `(run.yaml:1:10): `."""


def read_missing_key_option(options: Sequence[str]) -> MissingKey:
    """Return the last value of `missingkey`, the only option that text/template has."""
    mode = "default"
    for option in options:
        name, _, mode = option.partition("=")
        if name != "missingkey" or mode not in get_args(MissingKey):
            raise AgentRejected(
                "spec.goTemplateOptions: expected missingkey=default, zero or error"
            )
    return cast(MissingKey, mode)


def make_chart_values(jobs: Sequence[GoTemplateJob]) -> dict[str, str]:
    """Return the chart's values for jobs of one ApplicationSet, which share their `missing_key`.

    Raises AgentRejected for an invalid template.
    """
    # Jobs mostly differ in their parameters, so define each template once, and call it by name.
    templates = dict.fromkeys(text for job in jobs for text in job.templates)
    names = {text: f"t{number}" for number, text in enumerate(templates)}
    definitions = []
    for text, name in names.items():
        body = rewrite_template(text, jobs[0].missing_key)
        definitions.append('{{ define "' + name + '" }}' + body + "{{ end }}")

    if any("tpl" in text for text in templates):
        definitions += _define_texts_for_tpl(jobs)

    calls = []
    for job in jobs:
        template_names = [names[text] for text in job.templates]
        calls.append({"templates": template_names, "parameters": json.loads(job.parameters)})

    return {
        "program": "".join(definitions) + '{{ include "argo.run" . }}',
        "jobs": json.dumps(calls),
    }


def _define_texts_for_tpl(jobs: Sequence[GoTemplateJob]) -> Iterator[str]:
    """Rewrite each parameter that `tpl` may get. Helm parses it only if that happens."""
    texts = {text for job in jobs for text in find_strings(json.loads(job.parameters))}
    for text in sorted(text for text in texts if "{{" in text):
        with suppress(AgentRejected, NotRenderable):  # it may be meant for another tool
            body = json.dumps(rewrite_template(text, jobs[0].missing_key), ensure_ascii=False)
            name = f"argo.tpl.{sha256(text.encode()).hexdigest()}"
            if "argo.tpl" not in body:  # Argo CD limits the depth, which a template can't count
                yield '{{ define "' + name + '" }}{{ tpl ' + body + " . }}{{ end }}"


def read_chart_output(output: str) -> list[list[str]]:
    """Return the rendered templates of each job."""
    encoded = Fields.parse(output, "the rendered template").get_str("texts")
    try:
        return list(json.loads(b64decode(encoded)))
    except ValueError:
        # A stray `{{end}}` closes our `define` early, and the text after it precedes the JSON.
        raise AgentRejected("failed to parse template: unexpected {{end}}") from None


def describe_template_error(message: str) -> str:
    """Return the reason in helm's error, without the template that helm quotes in front of it.

    Raises NotRenderable if `tpl` got a text that wasn't rewritten.
    """
    if 'no template "argo.tpl.' in message:
        raise NotRenderable("tpl is supported only for a parameter's text, and can't be nested")
    return f"failed to execute go template: {_ERROR_PREFIX.split(message)[-1].strip()}"
