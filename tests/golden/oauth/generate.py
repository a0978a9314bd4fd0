"""Writes the keys and tokens in this folder with the package `cryptography`, which shares no code with ottla's checks."""
import base64, json, pathlib
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils

here = pathlib.Path(__file__).parent
keys, tokens = [], []

def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")

def token(algorithm, key_id, sign):
    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": algorithm, "kid": key_id}, {"sub": "alice", "iat": 1000, "exp": 2000}])
    tokens.append(f"{signed}.{encode(sign(signed.encode()))}\n")

def save(name, key, encryption):
    (here / name).write_bytes(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))

key = rsa.generate_private_key(65537, 2048)
save("rsa.pem", key, serialization.BestAvailableEncryption(b"passphrase"))
# The modulus has a leading zero, as Java's BigInteger writes it.
keys.append({"kty": "RSA", "kid": "rsa", "n": encode(key.public_key().public_numbers().n.to_bytes(257)), "e": "AQAB"})
for digest in [hashes.SHA256(), hashes.SHA384(), hashes.SHA512()]:
    for kind, scheme in [("RS", padding.PKCS1v15()), ("PS", padding.PSS(padding.MGF1(digest), digest.digest_size))]:
        token(f"{kind}{digest.digest_size * 8}", "rsa", lambda data: key.sign(data, scheme, digest))

for curve, digest in [(ec.SECP384R1(), hashes.SHA384()), (ec.SECP256R1(), hashes.SHA256())]:
    key, name, size = ec.generate_private_key(curve), f"P-{curve.key_size}", curve.key_size // 8
    point = key.public_key().public_numbers()
    keys.append({"kty": "EC", "kid": name, "crv": name, "x": encode(point.x.to_bytes(size)), "y": encode(point.y.to_bytes(size))})
    token(f"ES{curve.key_size}", name, lambda data: b"".join(n.to_bytes(size) for n in utils.decode_dss_signature(key.sign(data, ec.ECDSA(digest)))))
save("p256.pem", key, serialization.NoEncryption())

key = ed25519.Ed25519PrivateKey.generate()
keys.append({"kty": "OKP", "kid": "ed", "crv": "Ed25519", "x": encode(key.public_key().public_bytes_raw())})
token("EdDSA", "ed", key.sign)

(here / "jwks.json").write_text(json.dumps({"keys": keys}, indent=1) + "\n")
(here / "tokens.txt").write_text("".join(tokens))
