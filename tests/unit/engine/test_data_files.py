"""Any file is data, unless it's code, prose, a test or a known tool's settings."""

import pytest

from foretell.engine.coverage.data_files import is_data_path
from foretell.engine.coverage.file_types import may_be_input

DATA = """
    VERSION ship/prod.json proxy/.htpasswd .deploy.yaml src/main/resources/app.properties
    certs/trust.jks db/seed.sql test/settings.toml docs/deploy/prod.yaml .gitlab/deploy/prod.yml
    .github/prod.yaml .github/workflows/values/prod.yaml .circleci/prod.env hosts/allow.txt
    .github/release-prod.yaml .github/actions/deploy/prod.yaml gateway/openapi-routes.json
    ship/swagger-ui.conf ship/OWNERS.json ship/LICENSE.key ship/.s3config spec/prod.json
    proxy/maintenance.html
"""
OTHER = """
    src/app.mjs web/site.scss deploy.sh AUTHORS docs/notes.txt api/openapi.v2.json
    app/tests/data.json src/test/resources/app.yaml yarn.lock requirements-dev.txt tsconfig.json
    web/templates/base.html src/locales/de/rooms.json image/fix.patch
    pom.xml .editorconfig .eslintrc.json .gitignore .tool-versions .github/workflows/ci.yml
    .github/ISSUE_TEMPLATE/bug.yml .github/actions/build/action.yml .circleci/config.yml
"""


@pytest.mark.parametrize("path", DATA.split())
def test_data_in_any_directory_and_format(path: str) -> None:
    assert is_data_path(path)
    assert may_be_input(path)


@pytest.mark.parametrize("path", OTHER.split())
def test_other_files(path: str) -> None:
    assert not is_data_path(path)
