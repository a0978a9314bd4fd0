//! Verifies the ECDSA signatures of authorities that ring lacks: those with SHA-512, and those with
//! the curve P-521. Source: FIPS 186-5, section 6.4.2.
//!
//! Invariant: only public values pass through here, so the arithmetic need not take constant time.
//! It takes milliseconds, which is why it serves certificates and not handshakes.

use ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use rustls::pki_types::{AlgorithmIdentifier, alg_id};
use x509_parser::num_bigint::BigUint;

use crate::ber::{INTEGER, SEQUENCE, Value, encode};

/// The curve y² = x³ - 3x + b with its generator, in hexadecimal.
struct Curve {
    id: AlgorithmIdentifier,
    prime: &'static str,
    b: &'static str,
    x: &'static str,
    y: &'static str,
    order: &'static str,
}

static CURVES: [Curve; 3] = [
    Curve {
        id: alg_id::ECDSA_P256,
        prime: "ffffffff00000001000000000000000000000000ffffffffffffffffffffffff",
        b: "5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604b",
        x: "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296",
        y: "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5",
        order: "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
    },
    Curve {
        id: alg_id::ECDSA_P384,
        prime: "fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffeffffffff0000000000000000ffffffff",
        b: "b3312fa7e23ee7e4988e056be3f82d19181d9c6efe8141120314088f5013875ac656398d8a2ed19d2a85c8edd3ec2aef",
        x: "aa87ca22be8b05378eb1c71ef320ad746e1d3b628ba79b9859f741e082542a385502f25dbf55296c3a545e3872760ab7",
        y: "3617de4a96262c6f5d9e98bf9292dc29f8f41dbd289a147ce9da3113b5f0b8c00a60b1ce1d7e819d7a431d7c90ea0e5f",
        order: "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    },
    Curve {
        id: alg_id::ECDSA_P521,
        prime: "1fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\
            fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
        b: "51953eb9618e1c9a1f929a21a0b68540eea2da725b99b315f3b8b489918ef109e1\
            56193951ec7e937b1652c0bd3bb1bf073573df883d2c34f1ef451fd46b503f00",
        x: "c6858e06b70404e9cd9e3ecb662395b4429c648139053fb521f828af606b4d3dba\
            a14b5e77efe75928fe1dc127a2ffa8de3348b3c1856a429bf97e7e31c2e5bd66",
        y: "11839296a789a3bc0045c8a5fb42c7d1bd998f54449579b446817afbd17273e662\
            c97ee72995ef42640c550b9013fad0761353c7086a272c24088be94769fd16650",
        order: "1fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\
            a51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409",
    },
];

/// A curve together with a hash.
pub(super) struct Scheme(&'static Curve, &'static Algorithm);

impl Scheme {
    pub(super) fn of(key_algorithm: &[u8], signature_algorithm: &[u8]) -> Option<Scheme> {
        let hashes = [(alg_id::ECDSA_SHA256, &SHA256), (alg_id::ECDSA_SHA384, &SHA384), (alg_id::ECDSA_SHA512, &SHA512)];
        let (_, hash) = hashes.into_iter().find(|(id, _)| id.as_ref() == signature_algorithm)?;
        Some(Scheme(CURVES.iter().find(|curve| curve.id.as_ref() == key_algorithm)?, hash))
    }

    pub(super) fn verifies(&self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        self.check(key, message, signature).unwrap_or(false)
    }

    fn check(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Option<bool> {
        let Scheme(curve, hash) = self;
        let number = |hex: &str| BigUint::parse_bytes(hex.as_bytes(), 16);
        let (field, order) = (Field(number(curve.prime)?), number(curve.order)?);
        let [r, s] = numbers_of(signature).filter(|both| both.iter().all(|it| it.bits() > 0 && *it < order))?;
        let key = field.point_on_curve(key, &number(curve.b)?)?;
        let hash = digest(hash, message);
        let hash = BigUint::from_bytes_be(hash.as_ref()) >> (8 * hash.as_ref().len() as u64).saturating_sub(order.bits());
        let inverse = s.modinv(&order)?;
        let generator = Point { x: number(curve.x)?, y: number(curve.y)?, z: 1u8.into() };
        let terms = [(hash * &inverse % &order, generator), (&r * &inverse % &order, key)];
        let mut sum = None;
        for bit in (0..order.bits()).rev() {
            sum = sum.map(|sum| field.double(&sum));
            for (_, point) in terms.iter().filter(|(factor, _)| factor.bit(bit)) {
                sum = field.add(sum, point);
            }
        }
        let sum = sum?;
        Some(field.mul(&sum.x, &field.mul(&sum.z, &sum.z).modinv(&field.0)?) % &order == r)
    }
}

/// Returns the two numbers of a signature, if it is their only valid encoding.
fn numbers_of(signature: &[u8]) -> Option<[BigUint; 2]> {
    let [r, s] = Value::read(signature)?.items()?[..] else { return None };
    let numbers = [r, s].map(|number| BigUint::from_bytes_be(number.content));
    let encoded = numbers.each_ref().map(|number| {
        let digits = number.to_bytes_be();
        let sign: &[u8] = if digits[0] >= 0x80 { &[0] } else { &[] };
        encode(INTEGER, &[sign, &digits].concat())
    });
    (encode(SEQUENCE, &encoded.concat()) == signature).then_some(numbers)
}

/// The point (x / z², y / z³). `None` stands for the point at infinity.
#[derive(Clone)]
struct Point {
    x: BigUint,
    y: BigUint,
    z: BigUint,
}

/// Arithmetic modulo a prime.
struct Field(BigUint);

impl Field {
    fn mul(&self, a: &BigUint, b: &BigUint) -> BigUint {
        a * b % &self.0
    }

    fn sub(&self, a: &BigUint, b: &BigUint) -> BigUint {
        (a + &self.0 - b % &self.0) % &self.0
    }

    /// Decodes a public key that is not compressed.
    fn point_on_curve(&self, key: &[u8], b: &BigUint) -> Option<Point> {
        let length = self.0.bits().div_ceil(8) as usize;
        let (x, y) = key.strip_prefix(&[4]).filter(|both| both.len() == 2 * length)?.split_at(length);
        let (x, y) = (BigUint::from_bytes_be(x), BigUint::from_bytes_be(y));
        let is_on_curve = x < self.0 && y < self.0 && self.mul(&y, &y) == self.sub(&(&x * &x * &x + b), &(&x * 3u8));
        is_on_curve.then(|| Point { x, y, z: 1u8.into() })
    }

    /// The order of these curves is odd, so no double is at infinity.
    fn double(&self, Point { x, y, z }: &Point) -> Point {
        let (yy, zz) = (self.mul(y, y), self.mul(z, z));
        let slope = self.mul(&(self.sub(x, &zz) * 3u8), &(x + &zz));
        let scaled = self.mul(&(x * 4u8), &yy);
        let new_x = self.sub(&(&slope * &slope), &(&scaled * 2u8));
        Point { y: self.sub(&(slope * self.sub(&scaled, &new_x)), &(&yy * &yy * 8u8)), z: self.mul(&(y * 2u8), z), x: new_x }
    }

    /// The `z` of `other` must be 1.
    fn add(&self, sum: Option<Point>, other: &Point) -> Option<Point> {
        let Some(Point { x, y, z }) = sum else { return Some(other.clone()) };
        let zz = self.mul(&z, &z);
        let (run, rise) = (self.sub(&(&other.x * &zz), &x), self.sub(&(&other.y * self.mul(&zz, &z)), &y));
        if run.bits() == 0 {
            return (rise.bits() == 0).then(|| self.double(other));
        }
        let square = self.mul(&run, &run);
        let (cube, scaled) = (self.mul(&square, &run), self.mul(&x, &square));
        let new_x = self.sub(&(&rise * &rise), &(&cube + &scaled * 2u8));
        Some(Point { y: self.sub(&(rise * self.sub(&scaled, &new_x)), &(y * cube)), z: self.mul(&z, &run), x: new_x })
    }
}
