"""The webhook's self-signed certificate. Replicas share it in a Secret, and any may renew it."""

import asyncio
import base64
import ssl
from datetime import datetime, timedelta
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

import structlog
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from foretell.errors import Conflict, ForetellError, NotFound
from foretell.operator.client.client import KubernetesClient, Object
from foretell.operator.client.config import load_key_pair
from foretell.operator.scope import decode_secret_data, encode_secret_data
from foretell.system.clock import Clock

NAME: Final = "captf-webhook"
"""The name of both the Secret and the ValidatingWebhookConfiguration."""
_LIFETIME: Final = timedelta(days=90)
_RENEW_BEFORE: Final = timedelta(days=30)
_CHECK_SECONDS: Final = 60

_log = structlog.get_logger()


class Certificate:
    """Keeps the certificate up to date in the server's SSL context (`tls`) and in `caBundle`."""

    def __init__(self, client: KubernetesClient, clock: Clock, namespace: str) -> None:
        self.tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._client = client
        self._clock = clock
        self._namespace = namespace
        self._last_secret_data: dict[str, bytes] = {}

    async def run(self) -> None:
        """Refresh the certificate every minute, until canceled."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            try:
                await self.refresh()
            except ForetellError as error:
                _log.warning("certificate.not_refreshed", error=error.message)

    async def refresh(self) -> None:
        """Renew the certificate if needed, and load it into `tls`.

        Raises NotFound if the webhook isn't installed.
        """
        try:
            data = await self._sync_webhook_certificate()
        except Conflict:  # another replica was faster
            return await self.refresh()

        # Keep serving the old certificate until the next refresh, so that the API servers have
        # time to load the new `caBundle`.
        key_pair = self._last_secret_data or data
        self._last_secret_data = data
        load_key_pair(self.tls, key_pair["tls.crt"].decode(), key_pair["tls.key"].decode())

    async def _sync_webhook_certificate(self) -> dict[str, bytes]:
        """Renew the certificate if due, update `caBundle`, and return the TLS Secret's data."""
        configuration = await self._client.get("ValidatingWebhookConfiguration", "", NAME)
        if configuration is None:
            raise NotFound(
                f"the webhook {NAME} isn't installed: install the chart with operator.enabled=true"
            )
        client_config = configuration["webhooks"][0]["clientConfig"]
        data = await self._renew_if_needed(_parse_webhook_host(client_config))
        bundle = base64.b64encode(data["ca.crt"]).decode()
        if client_config.get("caBundle") != bundle:
            client_config["caBundle"] = bundle
            await self._client.patch(configuration, {"webhooks": configuration["webhooks"]})
        return data

    async def _renew_if_needed(self, host: x509.GeneralName) -> dict[str, bytes]:
        """Return the TLS Secret's data.

        Issues a new certificate first if there is none, it expires soon, or it's for another host.
        """
        secret = await self._client.get("Secret", self._namespace, NAME)
        now = self._clock.now()
        data = decode_secret_data(secret)
        previous = data.get("tls.crt", b"")
        if previous and not _needs_renewal(previous, host, now):
            return data

        certificate, key = _issue_certificate(host, now)
        # `ca.crt` keeps the previous certificate, because replicas serve it for a while longer.
        data = {"tls.crt": certificate, "tls.key": key, "ca.crt": certificate + previous}
        body = {
            "metadata": {"name": NAME, "namespace": self._namespace},
            "data": encode_secret_data(data),
        }
        if secret:
            await self._client.patch(secret, body)
        else:
            await self._client.create("Secret", body)
        _log.info("certificate.issued")
        return data


def _needs_renewal(pem: bytes, host: x509.GeneralName, now: datetime) -> bool:
    certificate = x509.load_pem_x509_certificate(pem)
    hosts = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return host not in hosts or now >= certificate.not_valid_after_utc - _RENEW_BEFORE


def _parse_webhook_host(client_config: Object) -> x509.GeneralName:
    if service := client_config.get("service"):
        return x509.DNSName(f"{service['name']}.{service['namespace']}.svc")
    host = urlsplit(client_config["url"]).hostname or ""
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _issue_certificate(host: x509.GeneralName, now: datetime) -> tuple[bytes, bytes]:
    """Return a new self-signed certificate and its private key, both as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string(f"CN={NAME}-{now:%Y%m%d%H%M%S}")
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))  # allow for clock skew
        .not_valid_after(now + _LIFETIME)
        .add_extension(x509.SubjectAlternativeName([host]), critical=False)
        .sign(key, hashes.SHA256())
    )
    private_key = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return certificate.public_bytes(Encoding.PEM), private_key
