"""Find and render the Flux and Argo CD applications that a commit affects.

A GitOps repository is a tree. A *source* (one app's files or charts) renders to objects, and some
of those are *deployers* (Kustomizations, HelmReleases, Applications) of further sources:

    clusters/prod
    ├── Kustomization/web    -> apps/web     reads the edited file: rendered at base and head
    ├── Kustomization/edge   -> apps/edge    routes to web: rendered once, for the checks
    └── Kustomization/batch  -> apps/batch   unrelated: skipped

docs/adr/0023-render-only-what-a-commit-can-affect.md explains why skipping is safe.

The entry point is `walk_sources` in `repeat.py`, which repeats a pass over the tree until its
`cluster_facts.py` stop changing. Start reading at `single_pass.py`. A pass consists of:

    State       side.py, node.py       the tree of one revision
                definitions.py         the ConfigMaps etc. that were rendered too early
                bootstrap.py           the Kustomization that deploys itself
                selection.py           the sources to render, each with its reason
    Selecting   inputs.py              the files that a source reads
                word_search.py         the objects that an unrendered source may have
                field_search.py        the namespaces and kinds in a file
                deploying_charts.py    remote charts that deploy this repository
                own_repositories.py    undefined GitRepositories that are this repository
                consequences.py        sources that matter because an object has changed
                related.py             sources that only the checks need
    Rendering   renderer.py            renders an unaffected source once for both revisions
    Result      pairing.py             matches the sources of the base and the head
                result.py              adds data for masking (`values.py`) and for the checks
"""
