//! Tests of the key schedule and the ciphers with published vectors.

use ring::aead::{Aad, LessSafeKey, Nonce, UnboundKey};

use super::*;

fn unhex(text: &str) -> Vec<u8> {
    let byte = |index| u8::from_str_radix(&text[index..index + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}

#[test]
fn keys_are_derived_as_rfc_5869_specifies() {
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, &unhex("000102030405060708090a0b0c"));
    let secrets = Secrets { key: salt.extract(&[0x0b; 22]), transcript: [0; 32] };
    let expanded: [u8; 42] = secrets.expand(&unhex("f0f1f2f3f4f5f6f7f8f9"));
    let expected =
        "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865";
    assert_eq!(expanded[..], unhex(expected));
}

/// The last 16 bytes of test case 4 of the GCM specification, and of RFC 8439, section 2.8.2.
#[test]
fn ciphers_are_the_published_ones() {
    let seal = |cipher: Cipher, [key, nonce, aad]: [&str; 3], text: &[u8]| {
        let key = UnboundKey::new(cipher.algorithm(), &unhex(key)).expect("its length");
        let nonce = Nonce::try_assume_unique_for_key(&unhex(nonce)).expect("12 bytes");
        let mut text = text.to_vec();
        let sealed =
            LessSafeKey::new(key).seal_in_place_append_tag(nonce, Aad::from(unhex(aad)), &mut text);
        sealed.expect("it is short");
        text[text.len() - 16..].to_vec()
    };
    let fields = [
        "feffe9928665731c6d6a8f9467308308",
        "cafebabefacedbaddecaf888",
        "feedfacedeadbeeffeedfacedeadbeefabaddad2",
    ];
    let text = "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72\
                1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39";
    let tag = seal(Cipher::Aes128Gcm, fields, &unhex(text));
    assert_eq!(tag, unhex("5bc94fbc3221a5db94fae95ae7121a47"));
    let fields = [
        "808182838485868788898a8b8c8d8e8f909192939495969798999a9b9c9d9e9f",
        "070000004041424344454647",
        "50515253c0c1c2c3c4c5c6c7",
    ];
    let text = b"Ladies and Gentlemen of the class of '99: If I could offer you only one tip for \
                 the future, sunscreen would be it.";
    let tag = seal(Cipher::ChaCha20Poly1305, fields, text);
    assert_eq!(tag, unhex("1ae10b594f09e26a7e902ecbd0600691"));
}
