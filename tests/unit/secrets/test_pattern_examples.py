"""Texts that each regular expression in `foretell.secrets` must and must not match.

A pattern is named `module.VARIABLE`, or `module.VARIABLE[key]` in a table. Examples use the same
method as the code: `fullmatch`, `match` or `search`. Where the extent of a match matters, «…» marks
the pattern's last group, or the whole match if it has no group.

Tokens are built by concatenation, so that secret scanners don't report this file.
"""

import ast
import inspect
import pkgutil
import re
from collections.abc import Iterator
from functools import partial
from importlib import import_module
from typing import Any, NamedTuple

import pytest
import re2

import foretell.secrets
from foretell.secrets.credentials import _list_possible_formats
from foretell.secrets.masking import Secrets, mask_credentials
from foretell.secrets.search import PatternSet


class Examples(NamedTuple):
    method: str
    must_match: list[str]
    must_not_match: list[str]


fullmatch = partial(Examples, "fullmatch")
match = partial(Examples, "match")
search = partial(Examples, "search")


def chars(length: int) -> str:
    """Return filler for a token, which is valid as hex, base64 and alphanumeric text."""
    return ("a2b3c4" * length)[:length]


def shortest(*tokens: str) -> Examples:
    """Return examples for tokens of minimal length, which must not match with a character less."""
    return search(list(tokens), [token[:-1] for token in tokens])


def pem(label: str) -> str:
    return f"-----BEGIN {label}-----\nAAAA\n-----END {label}-----"


def table(name: str, rows: dict[str, Examples]) -> dict[str, Examples]:
    return {f"{name}[{key}]": examples for key, examples in rows.items()}


def combine(rows: dict[str, Examples], must_not_match: list[str]) -> Examples:
    """Return the examples for a pattern that joins the rows of a table with `|`."""
    (method,) = {row.method for row in rows.values()}
    must_match = [text for row in rows.values() for text in row.must_match]
    return Examples(method, must_match, must_not_match)


UUID = "0b7e41c2-5d3a-4f6e-9a10-884412345678"
PASSWORDS = ["hunter2", "blue-horse-9", "scott/tiger", "$ecret", "admin:1.2-abc", "my.secret.pass"]

GENERATED_IDENTIFIERS = {
    "ARN": fullmatch(["arn:aws:iam::1:role/ops"], ["arn:other:x"]),
    "AWS ID": fullmatch(
        ["vpc-0a1b2c3d", "vpc-0a1b2c3d4e5f60718"], ["key-0a1b2c3d", "vpc-0a1b2c3d4"]
    ),
    "Google or Azure resource": fullmatch(
        ["projects/shop/topics/a", "/subscriptions/1a"], ["projects/shop"]
    ),
    "image with digest": fullmatch(["web@sha256:" + chars(64)], [chars(64), "web@sha256:abc"]),
    "image with commit": fullmatch(["ghcr.io/web:sha-3f9a1c7"], ["admin:3f9a1c7"]),
    "PEM": fullmatch(
        [pem("CERTIFICATE") * 2, pem("PUBLIC KEY")], [pem("CERTIFICATE") + pem("PRIVATE KEY")]
    ),
}

PLAIN_IDENTIFIERS = {
    "region or zone": fullmatch(["eu-west-1a", "europe-west4", "us-gov-west-1"], ["blue-horse-9"]),
    "Azure region": fullmatch(["uksouth", "eastus2"], ["eastwood"]),
    "Azure VM size": fullmatch(["Standard_D2s_v3"], ["Standard_Password"]),
    "Google machine type": fullmatch(["n2-standard-4"], ["my-standard-4"]),
    "AWS instance type": fullmatch(["db.t3.micro", "m5.12xlarge"], ["very.large"]),
    "Google project": fullmatch(["projects/shop"], ["projects/Shop"]),
    "image with registry and tag": fullmatch(["registry.test/web:any"], ["scott/tiger:any"]),
    "image in public registry": fullmatch(["ghcr.io/acme/web"], ["hooks.io/acme/web"]),
    "image in cloud registry": fullmatch(
        ["eu-docker.pkg.dev/shop/web", "123456789012.dkr.ecr.eu-west-1.amazonaws.com/web"],
        ["s3.amazonaws.com/web"],
    ),
    "image with common tag": fullmatch(["nginx:latest"], ["admin:hunter"]),
    "Docker Hub image": fullmatch(["bitnami/redis:7.2-r1"], ["bitnami/redis:7"]),
    "official image": fullmatch(["redis:7.2-alpine"], ["admin:1.2-abc", "admin:1.2abc"]),
    "version": fullmatch(["v1.2.0-rc.1", "1.2"], ["1.2-abc"]),
    "Kubernetes quantity": fullmatch(["1024Mi", "500m"], ["1234567m"]),
    "media type": fullmatch(["application/json"], ["scott/tiger"]),
    "file name": fullmatch(["config.yaml"], ["secret.pass"]),
}

REFERENCES = {
    "switch": fullmatch(["Enabled", "no"], ["enabled1"]),
    "setting": fullmatch(["write", "300"], ["1234"]),
    "ARN": fullmatch(["arn:aws:ssm:eu-west-1:1:parameter/db"], ["arn:aws"]),
    "Google secret": fullmatch(
        ["projects/p/secrets/db", "projects/p/keyRings/r/cryptoKeys/k"], ["projects/p/db"]
    ),
    "Azure": fullmatch(
        ["@Microsoft.KeyVault(SecretName=db)", "secretref:db", "/subscriptions/1a"], ["secret:db"]
    ),
    "Key Vault URL": fullmatch(
        ["https://kv1.vault.azure.net/secrets/db"], ["https://kv1.test/secrets/db"]
    ),
    "1Password or vals": fullmatch(["op://ops/db", "ref+vault://db#/key"], ["op://me:pw@db"]),
    "argocd-vault-plugin": fullmatch(["<path:kv/data/db#password#2>"], ["<path:kv/data/db>"]),
    "parameter store or Vault": fullmatch(
        ["/prod/db/password", "secret/data/web"], ["/hunter2", "scott/tiger"]
    ),
    "file": fullmatch(["/etc/token"], ["/aB3/xY"]),
    "dotted variable": fullmatch(["$$.Task.Token", "$oidc.clientSecret"], ["$ecret"]),
    "Argo CD notifications": fullmatch(["$slack-token"], ["$blue-horse"]),
    "braced variable": fullmatch(["${PASSWORD}", "${env:PASSWORD}"], ["${PASSWORD:changeme}"]),
    "shell expansion": fullmatch(["$(cat file)", "$TOKEN", "$1"], ["$ecret"]),
    "process substitution": fullmatch(["<(head -c 16 /dev/random)"], ["<(echo hunter2)"]),
    "template": fullmatch(["${{ secrets.NPM }}", "{{ .Values.password }}"], ["{x}"]),
    "mask": fullmatch(["***", "(sensitive value)"], ["***abc"]),
}

NON_SECRET_NAMES = {
    "other kind of key": search(["_kms_key_", "_admin_password_key_"], ["_stripe_key_"]),
    "public key": search(["_public_key_pem_"], ["_private_key_pem_"]),
    "setting": search(["_max_tokens_", "_existing_db_secret_"], ["_db_secret_"]),
    "certificate hash": search(["_token_ca_cert_hash_"], ["_password_hash_"]),
    "rate limit": search(["_tokens_per_fill_"], ["_tokens_"]),
    "nginx directive": search(["_proxy_pass_"], ["_db_pass_", "_proxy_password_"]),
    "reference": search(["_tlssecretref_", "_secretname_"], ["_secretkey_"]),
}

NOTATIONS = {
    "option": search(["app --token «abc» -v", "app -token «'a b'»"], ["--token --verbose"]),
    "rest of line": search(
        ["password: «two words»", "$password = «abc»", "Password=«a;b»;Encrypt=true"],
        ["password == abc"],
    ),
    "inline map": search(["{password: «abc»}", ', "password": «"abc"»'], ["{password}"]),
    "source code": search(
        ['db { password = «"abc"» }', "f(token => «'abc'»)", "token := «'abc'»"],
        ["password = read()"],
    ),
    "two-word line": search(["ENV TOKEN «hunter22»", "token:«hunter22»"], ["password required"]),
    "key with spaces": search(["Host=db;Api Key=«abc»;Mode=a"], ["Api Key=$KEY"]),
    "XML element": search(["<password>«abc»</password>"], ["<password/>"]),
    "XML attributes": search(['<add key="ApiKey" value=«"abc"»/>'], ['<add key="ApiKey"/>']),
}

COMMANDS = {
    "curl": search(["curl -u admin:«abc» host", "curl --user=me:«abc»"], ["curl -u $USER:$PASS"]),
    "attached -p": search(["mysql -uroot -p«abc» -e x"], ["mysql -p db"]),
    "separate -p": search(["docker login -u me -p «abc» registry"], ["docker run -p 8080:80"]),
    "Vault": search(["vault login «abc»"], ["vault login -method=oidc"]),
    "redis.conf": search(["requirepass «abc»"], ["requirepass\nport 1"]),
    "Go MySQL DSN": search(["app:«abc»@tcp(db)"], ["app@tcp(db)"]),
    "Oracle JDBC": search(["jdbc:oracle:thin:app/«abc»@db"], ["jdbc:oracle:thin:@db"]),
    "redis-cli": search(["redis-cli -h db -a «abc»"], ["redis-cli ping; ls -a dir"]),
    "stdin": search(
        ["echo «abc» | docker login --password-stdin", "echo -n «abc» | sudo -S id"],
        ["echo abc | wc"],
    ),
    "PowerShell": search(
        [
            "ConvertTo-SecureString «abc»",
            "ConvertTo-SecureString -String:«abc» -AsPlainText",
            "ConvertTo-SecureString -String «-9abc»",
            "ConvertTo-SecureString -AsPlainText:$true «'a''bc'»",
            "ConvertTo-SecureString -String «abc» -AsPlainText",
            "ConvertTo-SecureString -AsPlainText -Force «'abc'»",
        ],
        [
            "ConvertFrom-SecureString abc",
            "$text | ConvertTo-SecureString -AsPlainText -Force # note",
        ],
    ),
    "PowerShell pipe": search(
        ["«'a''bc'» | ConvertTo-SecureString -AsPlainText"],
        ["'abc' | Write-Host", "Get-Content 'db.txt' | ConvertTo-SecureString"],
    ),
    "MySQL user": search(["IDENTIFIED BY «'abc'»;"], ["identified by name"]),
    "PostgreSQL user": search(
        ["CREATE USER app PASSWORD «'abc'»;"], ["the password 'abc' is short"]
    ),
    ".netrc": search(["machine host login me password «abc»"], ["machine password reset"]),
}

EXTRA_TOKENS = {
    "private key": search(
        [pem("RSA PRIVATE KEY"), pem("PRIVATE KEY").partition("-----END")[0]], [pem("PUBLIC KEY")]
    ),
    "GitHub, Grafana": shortest("github_pat_" + chars(20), "ghp_" + chars(20), "glsa_" + chars(32)),
    "GitHub installation": search(
        [f"«ghs_12_{chars(20)}.{chars(20)}.a-b_c».", f"%3A«ghs_12_{chars(36)}»"],
        ["highs_and_lows-" + chars(36), "ghs_example"],
    ),
    "Vault, HCP Terraform, Stripe, Docker": shortest(
        "hvs." + chars(20),
        chars(8) + ".atlasv1." + chars(20),
        "whsec_" + chars(16),
        "dckr_pat_" + chars(20),
    ),
    "Google, Slack, SendGrid": shortest(
        "ya29." + chars(20),
        "GOCSPX-" + chars(20),
        "xoxb-" + chars(10),
        "SG." + chars(16) + "." + chars(16),
    ),
    "Amazon Bedrock": search(
        ["bedrock-api-key-" + "YmVkcm9jay5hbWF6b25hd3MuY29t" + chars(42) + "=="],
        ["bedrock-api-key-prod"],
    ),
    "JWT": search([f"eyJ{chars(8)}.{chars(4)}.{chars(8)}"], ["eyJ" + chars(40)]),
    "Slack or Discord webhook": search(
        [
            "https://hooks.slack.com/services/«T0/B0/xyz»",
            "https://discord.com/api/webhooks/«1/xyz»",
        ],
        ["https://discord.com/channels/1"],
    ),
    "Teams webhook": search(
        ["https://acme.webhook.office.com/webhookb2/«xyz»"], ["https://www.office.com/a/b"]
    ),
    "HCP Terraform download": search(
        ["archivist.terraform.io/v1/object/«xyz»"], ["example.com/v1/object/a"]
    ),
}

GITLEAKS_TOKENS = {
    "1password-secret-key": shortest("A3-" + "A" * 6 + "-" + "A" * 11 + "-AAAAA-AAAAA-AAAAA"),
    "1password-service-account-token": shortest("ops_eyJ" + chars(250)),
    "adobe-client-secret": shortest("p8e-" + chars(32)),
    "age-secret-key": shortest("AGE-SECRET-KEY-1" + "Q" * 58),
    "airtable-personnal-access-token": shortest("pat" + chars(14) + "." + chars(64)),
    "alibaba-access-key-id": shortest("LTAI" + chars(20)),
    "anthropic-admin-api-key": shortest("sk-ant-admin01-" + chars(93) + "AA"),
    "anthropic-api-key": shortest("sk-ant-api03-" + chars(93) + "AA"),
    "artifactory-api-key": shortest("AKCp" + chars(69)),
    "artifactory-reference-token": shortest("cmVmd" + chars(59)),
    "authress-service-client-access-key": shortest(
        "sc_abcde.abcd.acc_" + chars(10) + "." + chars(30)
    ),
    "aws-access-token": shortest("AKIA" + "Q" * 16, "ASIA" + "Q" * 16),
    "aws-amazon-bedrock-api-key-long-lived": shortest("ABSK" + chars(109)),
    "aws-amazon-bedrock-api-key-short-lived": shortest(
        "bedrock-api-key-" + "YmVkcm9jay5hbWF6b25hd3MuY29t"
    ),
    "azure-ad-client-secret": shortest("abc8Q~" + chars(31)),
    "clickhouse-cloud-api-secret-key": shortest("4b1d" + chars(38)),
    "clojars-api-token": shortest("CLOJARS_" + chars(60)),
    "cloudflare-origin-ca-key": shortest("v1.0-" + chars(24) + "-" + chars(146)),
    "databricks-api-token": shortest("dapi" + chars(32)),
    "digitalocean-access-token": shortest("doo_v1_" + chars(64)),
    "digitalocean-pat": shortest("dop_v1_" + chars(64)),
    "digitalocean-refresh-token": shortest("dor_v1_" + chars(64)),
    "doppler-api-token": shortest("dp.pt." + chars(43)),
    "duffel-api-token": shortest("duffel_live_" + chars(43)),
    "dynatrace-api-token": shortest("dt0c01." + chars(24) + "." + chars(64)),
    "easypost-api-token": shortest("EZAK" + chars(54)),
    "easypost-test-api-token": shortest("EZTK" + chars(54)),
    "facebook-access-token": shortest("123456789012345|" + chars(27)),
    "facebook-page-access-token": shortest("EAAM" + chars(100)),
    "flutterwave-encryption-key": shortest("FLWSECK_TEST-" + chars(12)),
    "flutterwave-secret-key": shortest("FLWSECK_TEST-" + chars(32) + "-X"),
    "flyio-access-token": shortest("fo1_" + chars(43), "fm1a_" + chars(100), "fm2_" + chars(100)),
    "frameio-api-token": shortest("fio-u-" + chars(64)),
    "gcp-api-key": shortest("AIza" + chars(35)),
    "github-app-token": shortest("ghu_" + chars(36), "ghs_" + chars(36)),
    "github-fine-grained-pat": shortest("github_pat_" + chars(82)),
    "github-oauth": shortest("gho_" + chars(36)),
    "github-pat": shortest("ghp_" + chars(36)),
    "github-refresh-token": shortest("ghr_" + chars(36)),
    "gitlab-cicd-job-token": shortest("glcbt-64_" + chars(20)),
    "gitlab-deploy-token": shortest("gldt-" + chars(20)),
    "gitlab-feature-flag-client-token": shortest("glffct-" + chars(20)),
    "gitlab-feed-token": shortest("glft-" + chars(20)),
    "gitlab-incoming-mail-token": shortest("glimt-" + chars(25)),
    "gitlab-kubernetes-agent-token": shortest("glagent-" + chars(50)),
    "gitlab-oauth-app-secret": shortest("gloas-" + chars(64)),
    "gitlab-pat": shortest("glpat-" + chars(20)),
    "gitlab-pat-routable": shortest("glpat-" + chars(27) + "." + chars(9)),
    "gitlab-ptt": shortest("glptt-" + chars(40)),
    "gitlab-rrt": shortest("GR1348941" + chars(20)),
    "gitlab-runner-authentication-token": shortest("glrt-" + chars(20)),
    "gitlab-runner-authentication-token-routable": shortest(
        "glrt-t1_" + chars(27) + "." + chars(9)
    ),
    "gitlab-scim-token": shortest("glsoat-" + chars(20)),
    "gitlab-session-cookie": shortest("_gitlab_session=" + chars(32)),
    "grafana-api-key": shortest("eyJrIjoi" + chars(70)),
    "grafana-cloud-api-token": shortest("glc_" + chars(32)),
    "grafana-service-account-token": shortest("glsa_" + chars(32) + "_" + chars(8)),
    "harness-api-key": shortest("pat." + chars(22) + "." + chars(24) + "." + chars(20)),
    "hashicorp-tf-api-token": shortest(chars(14) + ".atlasv1." + chars(60)),
    "heroku-api-key-v2": shortest("HRKU-AA" + chars(58)),
    "huggingface-access-token": shortest("hf_" + "q" * 34),
    "huggingface-organization-api-token": shortest("api_org_" + "q" * 34),
    "infracost-api-token": shortest("ico-" + chars(32)),
    "intra42-client-secret": shortest("s-s4t2ud-" + chars(64)),
    "jwt": shortest("ey" + chars(17) + ".ey" + chars(17) + "." + chars(10)),
    "jwt-base64": shortest("ZXlK" + "aGJHY2lPaU" + chars(40), "ZXlK" + "MGVYQWlPaUp" + chars(40)),
    "linear-api-key": shortest("lin_api_" + chars(40)),
    "maxmind-license-key": shortest(chars(6) + "_" + chars(29) + "_mmk"),
    "microsoft-teams-webhook": shortest(
        f"https://a.webhook.office.com/webhookb2/{UUID}@{UUID}/IncomingWebhook/{chars(32)}/{UUID}"
    ),
    "notion-api-token": shortest("ntn_12345678901" + chars(35)),
    "npm-access-token": shortest("npm_" + chars(36)),
    "octopus-deploy-api-key": shortest("API-" + "Q" * 26),
    "openai-api-key": shortest(
        "sk-" + chars(20) + "T3BlbkFJ" + chars(20), "sk-proj-" + chars(58) + "T3BlbkFJ" + chars(58)
    ),
    "openshift-user-token": shortest("sha256~" + chars(43)),
    "perplexity-api-key": shortest("pplx-" + chars(48)),
    "planetscale-api-token": shortest("pscale_tkn_" + chars(32)),
    "planetscale-oauth-token": shortest("pscale_oauth_" + chars(32)),
    "planetscale-password": shortest("pscale_pw_" + chars(32)),
    "postman-api-token": shortest("PMAK-" + chars(24) + "-" + chars(34)),
    "prefect-api-token": shortest("pnu_" + chars(36)),
    "pulumi-api-token": shortest("pul-" + chars(40)),
    "pypi-upload-token": shortest("pypi-" + "AgEIcHlwaS5vcmc" + chars(50)),
    "readme-api-token": shortest("rdme_" + chars(70)),
    "rubygems-api-token": shortest("rubygems_" + chars(48)),
    "scalingo-api-token": shortest("tk-us-" + chars(48)),
    "sendgrid-api-token": shortest("SG." + chars(22) + "." + chars(43)),
    "sendinblue-api-token": shortest("xkeysib-" + chars(64) + "-" + chars(16)),
    "sentry-org-token": shortest(
        "sntrys_eyJpYXQiO" + chars(10) + "LCJyZWdpb25fdXJs" + chars(10) + "_" + chars(43)
    ),
    "sentry-user-token": shortest("sntryu_" + chars(64)),
    "settlemint-application-access-token": shortest("sm_aat_" + chars(16)),
    "settlemint-personal-access-token": shortest("sm_pat_" + chars(16)),
    "settlemint-service-access-token": shortest("sm_sat_" + chars(16)),
    "shippo-api-token": shortest("shippo_live_" + chars(40)),
    "shopify-access-token": shortest("shpat_" + chars(32)),
    "shopify-custom-access-token": shortest("shpca_" + chars(32)),
    "shopify-private-app-access-token": shortest("shppa_" + chars(32)),
    "shopify-shared-secret": shortest("shpss_" + chars(32)),
    "sidekiq-sensitive-url": search(
        [f"https://«{chars(8)}:{chars(8)}»@gems.contribsys.com"], ["https://gems.contribsys.com"]
    ),
    "slack-app-token": shortest("xapp-" + "1-A0123456-123456-a"),
    "slack-bot-token": shortest("xoxb-" + "1234567890-1234567890"),
    "slack-config-access-token": shortest("xoxe.xoxb-1-" + chars(163)),
    "slack-config-refresh-token": shortest("xoxe-1-" + chars(146)),
    "slack-legacy-bot-token": shortest("xoxb-" + "12345678-" + chars(18)),
    "slack-legacy-token": shortest("xoxs-" + "1234-1234-1234-a"),
    "slack-legacy-workspace-token": search(["xoxa-2-" + chars(32)], ["xoxa-2-" + chars(7)]),
    "slack-user-token": shortest("xoxp-" + "1234567890-1234567890-1234567890-" + chars(28)),
    "slack-webhook-url": shortest("https://hooks.slack.com/services/" + chars(43)),
    "square-access-token": shortest("EAAA" + chars(22), "sq0atp-" + chars(22)),
    "stripe-access-token": shortest("sk_live_" + chars(10), "rk_test_" + chars(10)),
    "twilio-api-key": shortest("SK" + chars(32)),
    "vault-batch-token": shortest("hvb." + chars(138)),
    "vault-service-token": shortest("hvs." + chars(90), "s." + chars(24)),
}

EXAMPLES = {
    "collector._USER_AND_PASSWORD": fullmatch(["me:«Canary1»"], ["https://host", "note: text"]),
    "secret_set._PREFIXED_SECRET": search(
        ["Bearer «abc»", "NAME=«abc»", "db:5432:shop:me:«abc»"], ["https://host", "name=abc"]
    ),
    "secret_set._PREFIX_SEPARATOR": search(["Bearer« »abc", "me«:»abc"], ["plum7-harbor"]),
    "secret_set._TRAILING_COMMENT": search(["abc« ; »rotated", "abc« # »old"], ["abc #10"]),
    "collector._LINE_WORD": search(['{"«a-1»":', "<«b»>"], ['": ']),
    "collector._NAME_AND_VALUE": fullmatch(["password: «abc»", '- "a":«"b"»'], ["tls.key"]),
    "collector._SUBDOMAIN": match(["https://«abc».hooks.test"], ["https://localhost"]),
    "secret_set._URL_AUTHORITY": search(["http«://me:pw@db:80»/path"], ["db:80/path"]),
    **table("credentials._EXTRA_FORMATS", EXTRA_TOKENS),
    "credentials._COUNTED_CLASS": search(["[a-z]{«50»,99}"], ["[a{2}]", r"[\]{2}]"]),
    "credentials._URL_USER": search(
        ["postgres://«u:s3»@h/db", "https://«abc»@host"], ["https://host/a@b"]
    ),
    "credentials._PASSWORD_WITHOUT_SCHEME": search(
        ["bot:«s3/x»@registry.example.com:5000/web:1", "--from=bot:«s3»@example.com/web"],
        [
            "user:me@example.com",
            "git::git@example.com/web",
            "shop/roles/viewer/user:me@example.com/title",
            "example.com/web:1.0@sha256:ab",
            "npm:left-pad@1.2.3/index",
        ],
    ),
    "credentials._UNESCAPED_PASSWORD": search(["://«user:pass/word»@host"], ["://host:8080/a@b"]),
    "credentials._TOKEN_URL_SCHEME": fullmatch(["https", "git+ssh", "GIT"], ["postgres", "ssh"]),
    "credentials._PASSWORD_REFERENCE": fullmatch(
        ["$PASSWORD", "${password}", "$(PASSWORD)", "***"], ["$ecret"]
    ),
    "credentials._QUERY": search(["/o?sig=«abc»&part=1", "&part=«1»#top"], ["sig=abc"]),
    "credentials._HEADER": search(
        ["Authorization: «Bearer abc»", '"cookie": "«a=b»"', "X-Api-Key=«abc»"],
        ["authorization failed"],
    ),
    "credentials._AUTH_SCHEME": search(["Bearer «abcdefghijkl1234==»"], ["Basic authentication"]),
    "documents.YAML_COMMENT": search(["abc« #10»"], ["abc#10"]),
    "documents._YAML_KEY": search(["host: db", '- "host":'], ["user:password"]),
    "documents._QUOTED_WITH_COMMENT": fullmatch(['"«abc»" # prod'], ['"abc # 10"']),
    "documents._URL": fullmatch(["https://host/a", "jdbc:mysql://db"], ["curl https://host"]),
    "documents._DATABASE_SCHEME": match(["postgresql", "mongodb+srv"], ["https"]),
    "documents._SETTING": fullmatch(["User Id=«app»", "export A=«b=c»"], ["YQ=="]),
    "documents._IGNORED_LINE": fullmatch(["", "# note", "; note", "[section]"], ["a=b # note"]),
    "documents._ODBC_QUOTED": fullmatch(["{«abc»}"], ['{"a": 1}']),
    **table("gitleaks_rules.PATTERNS", GITLEAKS_TOKENS),
    **table("identifiers._GENERATED_FORMATS", GENERATED_IDENTIFIERS),
    **table("identifiers._PLAIN_FORMATS", PLAIN_IDENTIFIERS),
    "identifiers._GENERATED_IDENTIFIER": combine(GENERATED_IDENTIFIERS, PASSWORDS),
    "identifiers._PLAIN_IDENTIFIER": combine(PLAIN_IDENTIFIERS, PASSWORDS),
    "hashed_inputs._RECIPIENT_KEY": search(["receiver", "default_team"], ["motto"]),
    "identifiers._HOST": fullmatch(["db.example.xyz:5432", "*.example.com"], ["localhost"]),
    "identifiers._HOST_WITH_COMMON_TLD": fullmatch(["db.svc", "example.de"], ["my.secret.pass"]),
    "inputs._ASSIGNMENT": fullmatch(["salt: «abc»", "SALT=«abc»"], ["https://host"]),
    "inputs._NON_SECRET_KEY": search(["_image_tag_", "_checksum_config_"], ["_salt_", "_sasha_"]),
    "inputs._PUBLIC_ID": search(
        ["web@«sha256:3f9a»", "?ref=" + chars(40), "ami-0a1b2c3d4e5f60718"], [chars(40)]
    ),
    "inputs._TEMPLATE_ACTION": search(["«{{ .a }}»:b", "«{{ .a»"], ["{a}"]),
    "inputs.VERSION": search(["«1.2»", "web-«v1.2.3-rc1»", ">=«1.2.x»"], ["3.14Pie", "a1.2"]),
    "masking.MASKED_VALUE_PATTERN": fullmatch(
        [
            "(sensitive value)",
            "(sensitive value, changed)",
            "(sensitive value: 1 of 2 elements changed)",
        ],
        ["***", "(sensitive values)"],
    ),
    "masking._LARGE_NUMBER": search(["pin=«1234567»", "«1.234567e+06»"], ["123456", "0.1234567"]),
    "masking._INSTANCE_KEY": search(['aws_vpc.main«["eu"]»', 'x.a«["a\\"]b"]»'], ["x.a[0]"]),
    **table("names._NON_SECRET_FORMATS", NON_SECRET_NAMES),
    "names._NON_SECRET_NAME": combine(NON_SECRET_NAMES, ["_api_key_", "_db_password_"]),
    "names._UNRELATED_WORD": search(["_secretary_", "_tokenizer_"], ["_tokens_"]),
    "names.NAMING_ATTRIBUTE": fullmatch(["function_name", "bucket", "dataset_id"], ["secret_id"]),
    "names._VARIABLE_OR_HEADER": fullmatch(
        ["STRIPE_KEY", "Authorization"], ["authorization", "KEY"]
    ),
    "names._CAMEL_CASE_BOUNDARY": search(["client«»CASecret", "CA«»Secret"], ["PASSWORD"]),
    "names._SEPARATORS": search(["db«-»password", "db«._»password"], ["dbPassword"]),
    "names._DOMAIN_PREFIX": search(
        ["«token.actions.githubusercontent.com:»sub", "«secretsmanager:»Name"], ["auth.password"]
    ),
    "names._SECRET_NAME": search(
        ["_dbpassword_", "_db_pass_", "_apikey_", "_kube_config_"],
        ["_bypass_", "_kube_config_map_"],
    ),
    "names._SECRET_VARIABLE": search(["_stripe_key_", "_stripe_key_2_"], ["_key_buffer_"]),
    "names._PASSWORD_NAME": search(["_dbpassword_prod_", "_db_pw_2_"], ["_secret_"]),
    "names._ANY_SPELLING": Examples("find_matching", ["API-Key", "bypass"], ["replicas"]),
    **table("notations._NAME_AND_VALUE", NOTATIONS),
    **table("notations._COMMANDS", COMMANDS),
    "notations._COMMAND_HINTS": Examples("find_matching", ["CURL", "mysql -p"], ["wget"]),
    "notations._ASSIGNED_NAME": search(["«password»=", "run --«token»=abc"], ["password=="]),
    "notations._ASSIGNED_VALUE": match(
        ["«a,b» c", "«a»,ssl=True", "«'a b'» c", "«$(cat file)»"], [";next=1"]
    ),
    "notations._LOG_LEVELS": fullmatch(
        ["debug", "WARNING,a::b=info, c:off", "warn,info"], ["debug,abc", "debug1", "info,a=b"]
    ),
    "notations._SECRET_LOOKUP": search(
        [
            "gcloud secrets versions access 1 --secret «db»",
            "aws secretsmanager get-secret-value \\\n --secret-id «db»",
        ],
        ["app --secret abc"],
    ),
    "object_names._NAME_SEPARATOR": search(["shop«-»db", "shop«/»db"], ["shopDb"]),
    "randomness._SEGMENT": search(["«main»Db2", "«Db»2", "«2»"], ["-_."]),
    "randomness._HEX": fullmatch(["deadbeefcafe", "e3b0c44298fc1c14"], ["face2024"]),
    "randomness._UNPRONOUNCEABLE": search(["xkqzvwpt"], ["strengths"]),
    "randomness._LONG_WORD": search(["a/«q8Zt1VnR4kL»"], ["q8Zt-1VnR-4kLw", "q8Zt1VnR4k"]),
    "randomness.UUID": search([f"id«{UUID}»a", UUID.upper()], [UUID.replace("-", "")]),
    "randomness._LOWERCASE_NAME": fullmatch(["shop-db.v2"], ["Shop", "a3f9c17be2", UUID]),
    "randomness._WORD_SEPARATOR": search(["shop«-»db"], ["shopDb"]),
    "rotation._LABEL": fullmatch(["seat ", 'seat="'], ['serve","', 'value":"']),
    "rotation._WORD_SEPARATOR": search(["--host«=»db"], ["plum7-harbor"]),
    "rotation._CONTEXT": match(["«@db»:5432", "«;\n»port"], [""]),
    "readable._ORDINARY_SETTING": fullmatch(
        ["db-main-02", "pg16:5432", "-Xmx2048m", "1.2-alpine3", "1h30m10s", "/var/lib/app2"],
        ["plum7-harbor", "sunshine42", "p4ss@w0rd.xy"],
    ),
    "readable._PORT": search(["db«:5432»"], ["db:main", "me:123456"]),
    "readable._OVERLONG_WORD": search(["correcthorsebattery"], ["administrator"]),
    "readable._ACCOUNT": fullmatch(["st7f3a9c", "ops@acme.io"], ["https://in.test/abc"]),
    "readable._ACCOUNT_KEY": fullmatch(["AccountName", "project_id"], ["AccountKey"]),
    "readable._RESOURCE_KEY": search(["dbInstanceIdentifier", "Server"], ["hostKey"]),
    "readable._NAME": fullmatch(["us-east-1", "mainDb2"], ["a3f9c17be2", "Sommer24!"]),
    "readable._ACRONYM_WITH_NUMBER": search(["Shop«S3»BucketV2", "Bucket«V2»"], ["q8Zt1VnR"]),
    "readable._GENERATED_SUFFIX": search(["logs«-7f3a9c»"], ["logs-eu", "ws-qhzkvmtrpwlxnbcd"]),
    "readable._WORD_SEPARATOR": search(["shop«-»db"], ["shop/db"]),
    "readable._OTHER_SEPARATOR": search(["shop«/»db", "Shop« »DB"], ["shop-db"]),
    "readable._API_VERSION": search(["apps«/v1»", "batch«/v1beta1»"], ["apps/v1x"]),
    "readable._FIELD_NAME": fullmatch(["user_data", "hostPID"], ["Winter2024"]),
    "common_values._NUMERIC": fullmatch(
        ["10.0.0.12", "*/5 * * * *", "2024-01-31T12:00Z"], ["0x1f"]
    ),
    "common_values._LONG_NUMBER": fullmatch(
        ["1234-5678-9012-3456", "4815162342108"], ["123456789012"]
    ),
    "common_values._SINGLE_WORD": fullmatch(["Postgres", "ADMIN"], ["BlueHorse"]),
    "common_values._CONSONANT_CLUSTER": search(["xkqzvwpt"], ["postgresql"]),
    "common_values._WORD_ENDING": search(["infrastructure", "notifications"], ["correcthorse"]),
    **table("references._REFERENCE_FORMATS", REFERENCES),
    "references._VAULT_PATH": REFERENCES["argocd-vault-plugin"],
    "references._BANK_VAULTS": fullmatch(["vault:secret/data/db#password"], ["vault:hunter2"]),
    "references._VAULT_KEY": fullmatch(["<db-password>"], ["<open sesame>"]),
    "references._REFERENCE": combine(REFERENCES, PASSWORDS),
    "scanner._SECRET_KIND": search(["kind: Secret", '{"kind": "Secret"}'], ["kind: SecretStore"]),
    "scanner._BLOCK_HEADER": match(["«|\n»  text", "«&anchor >-\n»  text"], ["a | b\n"]),
    "scanner._DATA_KEY": search(["data:", '{"stringData":'], ["metadata:"]),
    "scanner._ASSIGNMENT_IN_COMMENT": search(["# password: «abc»"], ["# password: see the wiki"]),
    "search._ESCAPED_IN_URLS[path]": search(["&", "a« »b"], ["/"]),
    "search._ESCAPED_IN_URLS[query]": search(["&", "/", "a« »b"], ["~"]),
    "search._ESCAPED_IN_URLS[form]": search(["&", "/"], ["a b"]),
    "search._LINE": search(["«a b»\r\nc"], ["\n"]),
    "search._ESCAPED_LINE": search(['"«a b»\\nc"'], ['"']),
    "search._NEVER_ESCAPED": fullmatch(["plum7-harbor"], ["a&b", "café"]),
    "search._PHRASE_END": search(['"', "a«\n»b"], ["a b"]),
    "secret_fields._NAME_KEY": fullmatch(["name", "ParameterKey", "header"], ["hostname"]),
    "secret_fields._VALUE_KEY": fullmatch(["value", "header_value", "default"], ["valueFrom"]),
    "secret_fields._OPTION": fullmatch(["--«api-token»"], ["--token=abc", "-p"]),
    "secret_fields._AMBIGUOUS_KEY": fullmatch(["primary_key", "sshKey"], ["key"]),
    "secret_fields._TOKEN_ALPHABET": fullmatch(["Zk7qP2vX" + "9mW4tR8s"], [chars(40), UUID]),
    "secret_fields._SECRET_REF_KEY": search(["_tls_secret_", "_secrets_"], ["_client_secret_"]),
    "secret_fields._PASSWORD_REF_KEY": search(
        ["_password_secret_key_", "_passwords_secret_keystore_key_"], ["_secret_key_"]
    ),
    "secret_fields._KEY_REF_KEY": search(
        ["_api_key_key_"], ["_key_encryption_key_", "_turnkey_key_"]
    ),
    "secret_fields._CLAUSE": search(["secretRef is Optional"], ["client secret"]),
    "tracing._DELIMITERS": search(["v1«|»abc,eu"], ["plum7-harbor"]),
    "tracing._DIGEST": search(["sha:«" + "3f" * 20 + "»"], ["3f9a1c7"]),
    "tracing._LETTERS": search(["«Xk»!pQ"], ["123"]),
    "tracing._SEPARATORS": search(["a«-»b", "a«_»b", "a«\n  »b"], ["a.b"]),
    "tracing._URL_HOST": search(["http://«db-1»:80/api"], ["http://me:pw@db"]),
    "tracing.CONNECTION_KEY": search(["dbHost", "user_name"], ["hostKey"]),
    "tracing.SUSPICIOUS_KEY": search(["bindpw", "hashSalt"], ["receiver"]),
}

MODULES = {
    module.name: import_module(f"foretell.secrets.{module.name}")
    for module in pkgutil.iter_modules(foretell.secrets.__path__)
}
RE2_TABLES = ("credentials._EXTRA_FORMATS[", "gitleaks_rules.PATTERNS[")


def list_package_patterns() -> Iterator[tuple[str, Any]]:
    """Yield (name, compiled pattern) for the module-level variables, except imported ones."""
    for module_name, module in MODULES.items():
        for statement in ast.parse(inspect.getsource(module)).body:
            match statement:
                case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
                    yield from list_patterns(f"{module_name}.{name}", getattr(module, name))


def list_patterns(name: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yield the patterns in a value. The strings in a table named `*_FORMATS` are patterns too."""
    if isinstance(value, re.Pattern | PatternSet):
        yield name, value
    elif hasattr(value, "pattern"):
        yield name, value.pattern
    elif isinstance(value, dict | tuple | list | set | frozenset):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for key, child in children:
            yield from list_patterns(f"{name}[{key}]", child)
    elif name.startswith(RE2_TABLES):
        yield name, re2.compile(value)
    elif "_FORMATS[" in name or name == "names.NAMING_ATTRIBUTE":
        yield name, re.compile(value)


PATTERNS = dict(list_package_patterns())


def remove_marks(example: str) -> str:
    return example.replace("«", "").replace("»", "")


def mask_marked_part(example: str) -> str:
    return re.sub("«.*»", "***", example) if "«" in example else "***"


def test_every_pattern_has_examples() -> None:
    complete = {name for name, row in EXAMPLES.items() if row.must_match and row.must_not_match}

    assert set(PATTERNS) == complete


@pytest.mark.parametrize("module", MODULES)
def test_no_function_or_class_has_an_inline_pattern(module: str) -> None:
    """A call such as `re.sub("…", …)` would escape `test_every_pattern_has_examples`."""
    for statement in ast.parse(inspect.getsource(MODULES[module])).body:
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            assert not re.findall(r"""\bre2?\.\w+\(f?["'].*""", ast.unparse(statement))


@pytest.mark.parametrize("name", EXAMPLES)
def test_a_pattern_agrees_with_its_examples(name: str) -> None:
    examples = EXAMPLES[name]
    find = getattr(PATTERNS[name], examples.method)

    for example in examples.must_match:
        text = remove_marks(example)
        result = find(text)
        assert result, example
        if text != example:
            start, end = result.span(result.re.groups)
            assert f"{text[:start]}«{text[start:end]}»{text[end:]}" == example

    for text in examples.must_not_match:
        assert not find(text), text


@pytest.mark.parametrize("name", NOTATIONS | COMMANDS)
def test_no_prefilter_skips_a_notation_or_command(name: str) -> None:
    for example in (NOTATIONS | COMMANDS)[name].must_match:
        assert Secrets().mask_value(remove_marks(example)) == mask_marked_part(example)


@pytest.mark.parametrize("name", EXTRA_TOKENS | GITLEAKS_TOKENS)
def test_a_token_is_masked_in_full(name: str) -> None:
    for example in (EXTRA_TOKENS | GITLEAKS_TOKENS)[name].must_match:
        masked = mask_credentials("found " + remove_marks(example))
        if name == "microsoft-teams-webhook":  # the rule matches the public part of the URL too
            assert masked == "found https://a.webhook.office.com/webhookb2/***"
        else:
            assert masked == "found " + mask_marked_part(example)


@pytest.mark.parametrize("name", [name for name in EXAMPLES if name.startswith(RE2_TABLES)])
def test_no_prefilter_skips_a_token_format(name: str) -> None:
    exact = PATTERNS[name]
    for example in EXAMPLES[name].must_match:
        texts = (remove_marks(example) + chars(length) for length in (0, 1, 20, 200))
        for text in filter(exact.search, texts):
            assert exact.pattern in _list_possible_formats(text)
