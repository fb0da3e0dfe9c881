"""Recognize the data files that a script could deploy.

A plan doesn't run scripts, and `kubectl create configmap --from-file` takes any file. So a changed
file counts as data in any directory and format, unless its path shows that it's code, prose, a test
or the settings of a known tool. A missing entry below only costs a name in the report's footer.
`kubernetes/ci_scripts/passed_data.py` adds the files of any type that a command is seen to pass.
"""

import posixpath
import re

_CODE_NAME = re.compile(
    r""".*\.(?: [ch](?:c|pp|xx)? | cs | go | java | kts? | scala | groovy | clj[cs]? | swift | rs
              | [cm]?[jt]sx? | vue | svelte | astro | s?css | sass | less | dart | php | p[lm]
              | py[ix]? | ipynb | r | rb | rake | erb | haml | slim | exs? | erl | hs | lua | zig
              | (?:ba|z|fi)?sh | ps1 | bat | cmd | mk | just | nix | scm | proto
              | feature | snap | patch | diff )""",
    re.VERBOSE | re.IGNORECASE,
)
_PROSE_NAME = re.compile(
    r""".*\.(?: markdown | puml | mmd | excalidraw | docx? | pptx? | webp | mp4 | woff2? | ttf )
      | (?: authors | changes | changelog | contributing | contributors | copying | licen[cs]e
          | maintainers | notice | readme )(?:\.txt)?
      | (?:v\d\.)?(?: openapi | swagger | api-spec )(?:[.-]v?\d)?\.(?:ya?ml|json)""",
    re.VERBOSE | re.IGNORECASE,
)
_TRANSLATIONS_DIRECTORY = re.compile(r"(?:^|/)(?:locales?|i18n)/")
_DOCS_DIRECTORY = re.compile(r"(?:^|/)docs?/")
_SETTINGS_FORMAT = re.compile(r"\.(?:ya?ml|json|toml|env|ini|conf|cfg|properties)\Z")
"""In a directory for documentation, only these formats aren't prose."""
_TEST_DIRECTORY = re.compile(
    r"(?:^|/)(?:tests|src/test|test[_-](?:data|files)|__(?:tests|snapshots|mocks)__)/"
)
"""Any other directory called `test` may be an environment."""

_BUILD_SETTINGS_NAME = re.compile(
    r""".*\.(?: lockb? | gradle | gemspec | [cf]sproj | sln | cabal | bazel | bzl | [Dd]ockerfile )
      | (?:requirements|constraints)[\w.-]{0,50}\.(?:txt|in)
      | (?:setup|tox|mypy|pytest)\.(?:cfg|ini)
      | (?:(?:[jt]s|pyright)config[\w.-]{0,50}|composer|npm-shrinkwrap|biome|deno|turbo)\.jsonc?
      | (?:Cargo|rust-toolchain|rustfmt|ruff|uv|poetry|mise|cliff|book|lychee|netlify)\.toml
      | (?:Gem|Rake|Pip|Brew|Guard|Vagrant|Tilt|Earth|GNUmake|make)file | BUILD | WORKSPACE
      | pom\.xml | gradle(?:-wrapper)?\.(?:properties|jar) | gradlew | mvnw | go\.work(?:\.sum)?
      | CMakeLists\.txt | MANIFEST\.in | OWNERS_ALIASES | SECURITY_CONTACTS | CITATION\.cff
      | PROJECT | sonar-project\.properties | release-please-config\.json""",
    re.VERBOSE,
)
_TOOL_DOTFILE = re.compile(
    r"""\.(?: [\w-]{0,40}(?: rc | ignore | keep | versions? | lint | fmt ) | git\w{1,20}
            | editorconfig | mailmap | prettier | rubocop | rspec | snyk | travis | drone
            | codeclimate | codecov | readthedocs | mise | renovate | release-please | justfile
            | woodpecker | overcommit | checkov | trivy | tfsec | flake8 | nojekyll | DS_Store
            | secrets\.baseline
          )(?![a-z]).*""",
    re.VERBOSE,
)
_TOOL_DIRECTORY_FILE = re.compile(
    r"""(?:.*/)?\.(?: github | gitea | forgejo )/
            (?: workflows/[^/]* | actions/.*/action\.ya?ml
              | (?:codeql|linters|renovate|\w{1,20}_TEMPLATE)/.*
              | (?: dependabot | renovate | label(?:er|s) | release(?:-drafter)? | stale
                  | settings | codeql(?:-config)? | FUNDING | actionlint | mergify | semantic
                  | auto[_-]?(?:assign|merge) )\.\w{1,5} )
      | (?:.*/)?\.(?: gitlab/(?:ci|\w{1,20}_templates)/.* | circleci/config\.yml
                    | buildkite/pipeline[^/]* | woodpecker/[^/]*
                    | (?:cargo|changeset|husky|mise|mvn|taskfiles|yarn)/.* )""",
    re.VERBOSE,
)


def is_data_path(path: str) -> bool:
    """Return whether a file may be data. `file_types.py` rules out more tests and settings.

    >>> list(filter(is_data_path, ["proxy/nginx.conf", "src/config/prod.yaml", "src/app.go"]))
    ['proxy/nginx.conf', 'src/config/prod.yaml']
    >>> list(filter(is_data_path, [".github/deploy/prod.yaml", ".github/dependabot.yml"]))
    ['.github/deploy/prod.yaml']
    """
    name = posixpath.basename(path)
    is_view = "/templates/" in f"/{path}" and path.endswith((".html", ".xml"))
    is_code = is_view or _CODE_NAME.fullmatch(name)
    is_prose = _PROSE_NAME.fullmatch(name) or _TRANSLATIONS_DIRECTORY.search(path)
    if is_code or is_prose or _TEST_DIRECTORY.search(path):
        return False
    if _DOCS_DIRECTORY.search(path) and not _SETTINGS_FORMAT.search(name):
        return False
    return not (
        _BUILD_SETTINGS_NAME.fullmatch(name)
        or _TOOL_DOTFILE.fullmatch(name)
        or _TOOL_DIRECTORY_FILE.fullmatch(path)
    )
