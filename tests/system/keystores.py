"""Writes the suite's JKS files. With keytool, each start of a node with TLS would take five JVMs.

The first three functions replace methods of the suite's SslStores, which they get as `stores`.
"""

from __future__ import annotations

import hashlib
import os
import struct
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from kafkatest.services.security.security_config import SecurityConfig

MAGIC, VERSION = 0xFEEDFEED, 2
KEY_ENTRY, TRUSTED_ENTRY = 1, 2
#: The identifier of JKS's own cipher for keys, in DER.
KEY_PROTECTOR = bytes.fromhex("300e060a2b060104012a021101010500")
#: The format puts these words into the checksum of every file.
CHECKSUM_WORDS = b"Mighty Aphrodite"
SEQUENCE, OCTET_STRING = 0x30, 0x04
DER = serialization.Encoding.DER


@dataclass(frozen=True)
class Identity:
    """A key with its certificate."""

    key: rsa.RSAPrivateKey
    certificate: x509.Certificate


def make_authority(stores: Any) -> None:
    """Makes the authority that signs for all nodes."""
    stores.authority = issue("CN=SystemTestCA", x509.BasicConstraints(ca=True, path_length=None), None)


def write_truststore(stores: Any) -> None:
    """Writes the store that the suite copies to all nodes."""
    Path(stores.truststore_path).write_bytes(store([trusted_entry(stores.authority)], stores.truststore_passwd))


def write_keystore(stores: Any, node: Any) -> None:
    """Gives a node a new key, certified for the name that the test chooses."""
    names = x509.SubjectAlternativeName([x509.DNSName(stores.hostname(node))])
    own = issue("CN=systemtest", names, stores.authority)
    chain = struct.pack(">I", 2) + certificate(own) + certificate(stores.authority)
    key = entry_head(KEY_ENTRY, "kafka") + sized(">I", protected(own.key, stores.key_passwd)) + chain
    content = store([trusted_entry(stores.authority), key], stores.keystore_passwd)
    node.account.host.path(SecurityConfig.KEYSTORE_PATH).write_bytes(content)


def issue(name: str, extension: x509.ExtensionType, authority: Identity | None) -> Identity:
    """Makes an identity. Without an authority it signs for itself."""
    key, subject, now = rsa.generate_private_key(65537, 2048), x509.Name.from_rfc4514_string(name), datetime.now(UTC)
    issuer, signer = (authority.certificate.subject, authority.key) if authority else (subject, key)
    validity = now - timedelta(days=1), now + timedelta(days=90)
    draft = x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number(), *validity)
    return Identity(key, draft.add_extension(extension, critical=False).sign(signer, hashes.SHA256()))


def store(entries: list[bytes], password: str) -> bytes:
    """Returns a whole file."""
    body = struct.pack(">III", MAGIC, VERSION, len(entries)) + b"".join(entries)
    return body + digest(password, CHECKSUM_WORDS + body)


def trusted_entry(authority: Identity) -> bytes:
    """Returns an entry with a certificate and no key."""
    return entry_head(TRUSTED_ENTRY, "ca") + certificate(authority)


def entry_head(kind: int, alias: str) -> bytes:
    """Returns the beginning of an entry, with 0 as the time of its creation."""
    return struct.pack(">I", kind) + sized(">H", alias.encode()) + struct.pack(">Q", 0)


def certificate(identity: Identity) -> bytes:
    """Returns a certificate as an entry holds it."""
    return sized(">H", b"X.509") + sized(">I", identity.certificate.public_bytes(DER))


def protected(key: rsa.RSAPrivateKey, password: str) -> bytes:
    """Encrypts a key as JKS does, with a chain of digests that begins at a salt."""
    plain = key.private_bytes(DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    salt, stream = os.urandom(20), b""
    while len(stream) < len(plain):
        stream += digest(password, stream[-20:] or salt)
    hidden = bytes(byte ^ mask for byte, mask in zip(plain, stream))
    return der(SEQUENCE, KEY_PROTECTOR + der(OCTET_STRING, salt + hidden + digest(password, plain)))


def digest(password: str, data: bytes) -> bytes:
    """Returns the SHA-1 of a password and data."""
    return hashlib.sha1(password.encode("utf-16-be") + data).digest()


def der(tag: int, body: bytes) -> bytes:
    """Returns an element whose length takes two bytes."""
    return bytes([tag, 0x82]) + sized(">H", body)


def sized(length_format: str, body: bytes) -> bytes:
    """Returns bytes after their length."""
    return struct.pack(length_format, len(body)) + body
