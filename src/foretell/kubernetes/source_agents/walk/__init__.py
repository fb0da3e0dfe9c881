"""Find and render the Flux and Argo CD applications that a commit affects.

A GitOps repository is a tree. A *source* (one app's files or charts) renders to objects, and some
of those are *deployers* (Kustomizations, HelmReleases, Applications) of further sources:

    clusters/prod
    ├── Kustomization/web    -> apps/web     reads the edited file: rendered at base and head
    ├── Kustomization/edge   -> apps/edge    routes to web: rendered once, for the checks
    └── Kustomization/batch  -> apps/batch   unrelated: skipped

One loop renders the sources that *selectors* return, until they return nothing new. A source that
is skipped then has the same spec and files on both sides, and its words show no object that the
plan needs. See ADR 9 for the design, and for the limits of searching for words.

Start reading with these, in this order:

    loop.py         `walk_sources`, the only code that advances the state
    selectors.py    all reasons to render a source. Those for the checks are in `related.py`
    state.py        the read-only view that selectors get
    tree.py         the sources of one side, which follow from the renders so far
    definitions.py  the ConfigMaps, Secrets and Flux sources that their specs depend on

The other modules each compute one thing, and keep no state:

    inputs.py              the files that a source reads
    word_search.py         the objects that an unrendered source may have
    chart_files.py         whether a chart reads a file that no template names
    policies.py            the sources that matter to Kyverno and Gatekeeper
    local_charts.py        the unchanged charts that a directory's HelmReleases deploy
    own_repositories.py    the undefined GitRepositories that are this repository
    cluster_facts.py       the CRDs, clusters and variables that change other renders
    early_start.py         whether the API server can start beside the remaining renders
    pairing.py             the counterpart of each source on the other side
    result.py              the final pairs, with data for masking (`values.py`) and for the checks
"""
