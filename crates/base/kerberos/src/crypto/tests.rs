use proptest::prelude::*;

use super::Enctype::{Aes128Sha1, Aes128Sha256, Aes256Sha1, Aes256Sha384};
use super::*;

fn hex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

#[test]
fn folding_gives_the_vector_of_rfc_3961() {
    assert_eq!(
        n_fold(b"kerberos").to_vec(),
        hex("6b65726265726f737b9b5b2b93132b93")
    );
}

#[test]
fn passwords_give_the_keys_of_rfc_3962_and_8009() {
    let athena = b"ATHENA.MIT.EDUraeburn".to_vec();
    let random = [hex("10df9dd783e5bc8acea1730e74355f61"), athena.clone()].concat();
    for (enctype, salt, iterations, key) in [
        (Aes128Sha1, &athena, 1, "42263c6e89f4fc28b8df68ee09799f15"),
        (
            Aes256Sha1,
            &athena,
            1,
            "fe697b52bc0d3ce14432ba036a92e65bbb52280990a2fa27883998d72af30161",
        ),
        (
            Aes128Sha1,
            &athena,
            1200,
            "4c01cd46d632d01e6dbe230a01ed642a",
        ),
        (
            Aes256Sha1,
            &athena,
            1200,
            "55a6ac740ad17b4846941051e1e8b0a7548d93b0ab30a8bc3ff16280382b8c2a",
        ),
        (
            Aes128Sha256,
            &random,
            32_768,
            "089bca48b105ea6ea77ca5d2f39dc5e7",
        ),
        (
            Aes256Sha384,
            &random,
            32_768,
            "45bd806dbf6a833a9cffc1c94589a222367a79bc21c413718906e9f578a78467",
        ),
    ] {
        assert_eq!(
            Key::derive_with_pbkdf2(
                enctype,
                "password",
                salt,
                NonZeroU32::new(iterations).unwrap()
            )
            .bytes,
            hex(key)
        );
    }
}

#[test]
fn a_forged_number_of_iterations_is_refused() {
    for iterations in [0, 4095, MAX_ITERATIONS + 1, u32::MAX] {
        assert!(
            Key::from_password(Aes256Sha1, "p", b"s", Some(iterations))
                .unwrap_err()
                .to_string()
                .contains("iterations")
        );
    }
}

#[test]
fn ciphertext_stealing_matches_rfc_3962_vectors() {
    let aes = Aes::new(b"chicken teriyaki");
    let text = b"I would like the General Gau's Chicken, please, and wonton soup.";
    for cipher in [
        "c6353568f2bf8cb4d8a580362da7ff7f97",
        "fc00783e0efdb2c1d445d4c8eff7ed2297687268d6ecccc0c07b25e25ecfe5",
        "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
        "97687268d6ecccc0c07b25e25ecfe584b3fffd940c16a18c1b5549d2f838029e39312523a78662d5be7fcbcc98ebf5",
    ] {
        let cipher = hex(cipher);
        assert_eq!(aes.encrypt(&text[..cipher.len()]), cipher);
        assert_eq!(aes.decrypt(&cipher), &text[..cipher.len()]);
    }
}

#[test]
fn encryption_and_checksums_give_the_vectors_of_rfc_8009() {
    let short = Key {
        enctype: Aes128Sha256,
        bytes: hex("3705d96080c17728a0e800eab6e0d23c"),
    };
    let long = Key {
        enctype: Aes256Sha384,
        bytes: hex("6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52"),
    };
    let counting: Vec<u8> = (0..21).collect();

    for (key, len, confounder, cipher) in [
        (
            &short,
            0,
            "7e5895eaf2672435bad817f545a37148",
            "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718",
        ),
        (
            &short,
            6,
            "7bca285e2fd4130fb55b1a5c83bc5b24",
            "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c",
        ),
        (
            &long,
            0,
            "f764e9fa15c276478b2c7d0c4e5f58e4",
            "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c",
        ),
    ] {
        assert_eq!(
            key.encrypt_confounded(
                Usage::Ticket,
                &[&hex(confounder), &counting[..len]].concat()
            ),
            hex(cipher)
        );
        assert_eq!(
            key.decrypt(Usage::Ticket, &hex(cipher)).unwrap(),
            &counting[..len]
        );
    }

    assert_eq!(
        short.checksum(Usage::Ticket, &counting),
        hex("d78367186643d67b411cba9139fc1dee")
    );
    assert_eq!(
        long.checksum(Usage::Ticket, &counting),
        hex("45ee791567eefca37f4ac1e0222de80d43c3bfa06699672a")
    );
}

#[test]
fn debug_output_hides_the_key() {
    assert_eq!(
        format!("{:?}", Key::random(Aes128Sha1).unwrap()),
        "[hidden aes128-cts-hmac-sha1-96 key]"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn decryption_fails_for_modified_ciphertext_or_wrong_usage(kind in 0..4usize, plain in prop::collection::vec(any::<u8>(), 0..70), bit: usize) {
        let key = Key::random(Enctype::ALL[kind]).unwrap();
        let mut text = key.encrypt(Usage::Ticket, &plain).unwrap();
        prop_assert_eq!(key.decrypt(Usage::Ticket, &text), Some(plain));
        prop_assert_eq!(key.decrypt(Usage::AsReply, &text), None);
        let at = bit / 8 % text.len();
        prop_assert_eq!(key.decrypt(Usage::Ticket, &text[..at]), None);
        text[at] ^= 1 << (bit % 8);
        prop_assert_eq!(key.decrypt(Usage::Ticket, &text), None);
    }
}
