"""Recognize well-known identifiers, such as regions, ARNs, images and hosts.

A parameter store marks all its values as sensitive, even `eu-west-1`. Masking every copy of such a
value would make a plan unreadable, so copies of these identifiers are shown.

Each pattern must match the whole text. Keep them narrow, also in their lengths: a secret that
matches one can leak. The order within each table doesn't matter.
"""

import re
from typing import Final

from foretell.secrets.randomness import find_tokens

# `db.example.xyz:5432` or `*.example.com`, but not `localhost`.
_HOST: Final = re.compile(r"(?:\*\.)?(?:[a-z\d][a-z\d-]{0,62}\.)+[a-z]{2,24}(?::\d{1,5})?")
# `db.svc` or `example.de`, but not the password `my.secret.pass`.
_HOST_WITH_COMMON_TLD: Final = re.compile(
    r"(?:\*\.)?(?>[a-z\d-]{1,63}+\.)++(?:[a-z]{2}|com|net|org|edu|gov|info|dev"
    r"|app|cloud|tech|aws|goog|internal|local|lan|corp|svc|default|consul|test|example)(?::\d{1,5})?"
)
_AWS_ID_PREFIX: Final = (
    "i|ami|vpc|subnet|sg|rtb|acl|igw|nat|eni|eipalloc|vpce|pcx|tgw|tgw-attach|vol|snap|lt|fs|fsap"
)
_VERSION: Final = r"\d+(?:\.\d+)+"
_DIRECTION: Final = "(?:north|south|east|west|central){1,2}"
_IMAGE_VARIANT: Final = "alpine|slim|debian|bookworm|bullseye|ubuntu|jdk|jre|fpm|management|rc|beta"

# These formats are public even if they have a random part.
_GENERATED_FORMATS: Final = {
    # `arn:aws:iam::1:role/ops`, but not `arn:other:x`.
    "ARN": r"arn:aws[\w-]*+:\S+",
    # `vpc-0a1b2c3d`, but not `key-0a1b2c3d`.
    "AWS ID": rf"(?:{_AWS_ID_PREFIX})-(?:[0-9a-f]{{8}}|[0-9a-f]{{17}})",
    # `projects/shop/topics/a` or `/subscriptions/1a`, but not `projects/shop`.
    "Google or Azure resource": r"projects/[a-z\d.:-]++/\S+|/subscriptions/\S+",
    # `web@sha256:DIGEST`, but not a bare digest.
    "image with digest": r"[a-z\d._:/-]+@sha256:[0-9a-f]{64}",
    # `ghcr.io/web:sha-3f9a1c7`, but not `admin:3f9a1c7`.
    "image with commit": rf"{_HOST.pattern}/[a-z\d._/-]+:(?:[\w.-]{{1,32}}-)?[0-9a-f]{{7,40}}",
    # A certificate chain, but not one that is followed by a private key.
    "PEM": r"(?:-----BEGIN (?:CERTIFICATE|PUBLIC KEY)-----[^-]*+-----END [A-Z ]++-----\s*+)+",
}
_GENERATED_IDENTIFIER: Final = re.compile("|".join(_GENERATED_FORMATS.values()))

# A secret could have these formats too, so a match is public only if it has no random part.
_PLAIN_FORMATS: Final = {
    # `eu-west-1a` or `europe-west4`, but not `blue-horse-9`.
    "region or zone": rf"[a-z]{{2,12}}(?:-gov)?-{_DIRECTION}-?\d(?:-?[a-f])?",
    # `uksouth` or `eastus2`, but not `eastwood`.
    "Azure region": rf"[a-z]{{2,11}}{_DIRECTION}|{_DIRECTION}(?:us\d?|europe|asia|india)",
    # `Standard_D2s_v3`, but not `Standard_Password`.
    "Azure VM size": r"Standard_[A-Z]{1,3}\d{0,3}[a-z]{0,4}(?:_v\d)?",
    # `n2-standard-4`, but not `my-standard-4`.
    "Google machine type": r"[a-z]\d[a-z]?-(?:standard|highmem|highcpu)-\d+",
    # `db.t3.micro`, but not `very.large`.
    "AWS instance type": (
        r"(?:db\.|cache\.)?[a-z]{1,3}\d[a-z-]{0,6}\.(?:nano|micro|small|medium|\d{0,2}x?large)"
    ),
    # `projects/shop`, but not `projects/Shop`.
    "Google project": r"projects/[a-z\d.:-]++",
    # `registry.test/web:any`, but not `scott/tiger:any`.
    "image with registry and tag": rf"{_HOST.pattern}/[a-z\d._/-]+:[\w.-]{{1,128}}",
    # `ghcr.io/acme/web`, but not `hooks.io/acme/web`.
    "image in public registry": (
        r"(?:[a-z\d]++\.)?(?:docker|gcr|ghcr|quay|k8s|azurecr)\.io/[a-z\d._/-]++"
    ),
    # `eu-docker.pkg.dev/shop/web`, but not `s3.amazonaws.com/web`.
    "image in cloud registry": (
        r"(?:\d{12}\.dkr\.ecr\.[a-z\d-]++\.amazonaws\.com|[a-z\d-]++\.pkg\.dev)/[a-z\d._/-]++"
    ),
    # `nginx:latest`, but not `admin:hunter`.
    "image with common tag": r"[a-z\d/-]++:(?:latest|stable|main|alpine)",
    # `bitnami/redis:7.2-r1`, but not `bitnami/redis:7`.
    "Docker Hub image": rf"[a-z\d-]++/[a-z\d/-]++:v?{_VERSION}(?:-[a-z\d.-]{{1,20}})?",
    # `redis:7.2-alpine`, but not `admin:1.2-abc`.
    "official image": rf"[a-z\d-]++:v?{_VERSION}(?:-(?:{_IMAGE_VARIANT})[\d.]*+)*",
    # `v1.2.0-rc.1`, but not `1.2-abc`.
    "version": rf"v?{_VERSION}(?:-(?:alpha|beta|rc)[\d.]*+)?",
    # `1024Mi`, but not `1234567m`.
    "Kubernetes quantity": r"\d{1,6}(?:[KMGT]i|m)",
    # `application/json`, but not `scott/tiger`.
    "media type": r"(?:application|text)/[a-z+-]++",
    # `config.yaml`, but not `secret.pass`.
    "file name": r"[a-z_-]++\.(?:ya?ml|json|toml|conf|pem|crt)",
}
_PLAIN_IDENTIFIER: Final = re.compile("|".join(_PLAIN_FORMATS.values()))


def is_public_identifier(text: str) -> bool:
    """Return whether the text is a well-known identifier, or a comma-separated list of them."""
    if "," in text:
        return all(map(is_public_identifier, text.split(",")))
    if _GENERATED_IDENTIFIER.fullmatch(text):
        return True

    if _HOST_WITH_COMMON_TLD.fullmatch(text):
        # A random label may be a token if it's the first or among the last three. Clouds generate
        # those in between, as in `db.c9akciq32xyz.eu-west-1.rds.amazonaws.com`.
        labels = text.split(".")
        outer_labels = (labels[0], *labels[-3:])
        return not any(map(find_tokens, outer_labels))

    return _PLAIN_IDENTIFIER.fullmatch(text) is not None and not find_tokens(text)


def is_public_host_or_image(text: str) -> bool:
    """Like `is_public_identifier`, but only for hosts, and images that start with a registry."""
    hosts = (part.partition("/")[0] for part in text.split(","))
    return all(map(_HOST_WITH_COMMON_TLD.fullmatch, hosts)) and is_public_identifier(text)


def is_host(text: str) -> bool:
    """Return whether the text has the syntax of a host name, even if it looks random."""
    return _HOST.fullmatch(text) is not None
