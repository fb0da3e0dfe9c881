"""Generate the Applications of an ApplicationSet, as Argo CD's controller would.

Start reading at `generate.py`. It runs the generators (`generators.py`, `git_generator.py`,
`clusters.py`), and fills their parameters into the template (`parameters.py`). helm evaluates a Go
template (`go_templates.py`, `go_template_rewriter.py`).

`known_parameters.py` fills in only literal parameters, without running a generator.
`generator_revisions.py` prepares an ApplicationSet for a real Argo CD.
"""
