//! Tests of key files: what is written, and what is refused.

#![cfg(unix)]

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::PathBuf,
    process::Command,
};

use rumormill_identity::{Error, SecretKey};
use tempfile::TempDir;

fn dir() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Creates a file with this content that only its owner can read.
fn private_file(dir: &TempDir, content: &[u8]) -> PathBuf {
    let path = dir.path().join("some.key");
    fs::write(&path, content).expect("writing");
    fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("permissions");
    path
}

fn load_error(path: &PathBuf) -> Error {
    let error = SecretKey::load(path).expect_err("it is refused");
    assert!(error.to_string().contains(path.to_str().expect("UTF-8")), "{error}");
    error
}

#[test]
fn a_key_comes_back_from_its_file() {
    let (dir, key) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    key.save(&path).unwrap();
    assert_eq!(SecretKey::load(&path).unwrap().node(), key.node());
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
    assert!(fs::read_to_string(&path).unwrap().starts_with("-----BEGIN PRIVATE KEY-----\n"));
}

#[test]
fn a_key_is_read_from_text_like_from_a_file() {
    let key = SecretKey::generate();
    let text = key.to_pem();
    for copied in [text.as_str(), &format!("\u{feff}\"{}\"", text.replace('\n', "\r\n    "))] {
        assert_eq!(SecretKey::from_pem(copied).unwrap().node(), key.node(), "{copied:?}");
    }
    for (wrong, expected) in [
        ("hello", "the text holds no Ed25519 key in PEM"),
        (&text.replace('\n', " "), "the text has all of its lines in one"),
    ] {
        let error = SecretKey::from_pem(wrong).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[test]
fn a_key_that_was_copied_by_hand_is_read() {
    let (dir, key) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    key.save(&path).unwrap();
    let text = fs::read_to_string(&path).unwrap();
    for copied in [
        text.trim_end(),
        &format!("{text}\n"),
        &format!("\n {text} \n\n"),
        &text.replace('\n', "\r\n"),
        &text.replace('\n', "\r"),
        &text.replace('\n', " \t\n"),
        &text.replace('\n', "\n    "),
        &format!("# The key of alice\n{text}# of the shop"),
        &format!("\"{text}\""),
        &format!("```\n{text}```\n"),
    ] {
        let copy = private_file(&dir, copied.as_bytes());
        assert_eq!(SecretKey::load(&copy).unwrap().node(), key.node(), "{copied:?}");
    }
}

#[cfg(feature = "tls")]
#[test]
fn certificates_that_were_copied_by_hand_are_read() {
    let (dir, key) = (dir(), SecretKey::generate());
    let (path, cert) = (dir.path().join("node.key"), dir.path().join("node.crt"));
    key.save(&path).expect("saving");
    let pem = key.certificate_pem();
    fs::write(&cert, format!("# alice and bob\n    {}", pem.repeat(2).replace('\n', "\n    ")))
        .expect("writing");
    let files = rumormill_identity::PkiFiles { ca: cert.clone(), cert, key: path };
    let credentials = files.load(&key).expect("certificates and a key");
    assert_eq!((credentials.chain.len(), credentials.authorities.len()), (2, 2));
}

#[test]
fn a_key_is_never_overwritten() {
    let (dir, first) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    first.save(&path).unwrap();
    let error = SecretKey::generate().save(&path).unwrap_err();
    assert!(matches!(error, Error::Exists { .. }), "{error:?}");
    let dangling = dir.path().join("link");
    symlink(dir.path().join("elsewhere"), &dangling).unwrap();
    let error = SecretKey::generate().save(&dangling).unwrap_err();
    assert!(matches!(error, Error::Exists { .. }), "{error:?}");
    assert_eq!(SecretKey::load(&path).unwrap().node(), first.node());
}

#[test]
fn a_key_that_others_can_read_is_refused() {
    let (dir, key) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    key.save(&path).unwrap();
    for mode in [0o604, 0o640, 0o620, 0o666, 0o601] {
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        let error = load_error(&path);
        assert!(matches!(error, Error::Exposed { .. }), "{mode:o}: {error:?}");
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }
    fs::set_permissions(&path, Permissions::from_mode(0o400)).unwrap();
    assert!(SecretKey::load(&path).is_ok());
}

#[test]
fn a_key_that_another_user_owns_is_refused() {
    if !rustix::process::geteuid().is_root() {
        rumormill_testkit::skip("only root can give a file away");
        return;
    }
    let (dir, key) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    key.save(&path).unwrap();
    std::os::unix::fs::chown(&path, Some(12_345), None).unwrap();
    assert!(matches!(load_error(&path), Error::Foreign { uid: 12_345, .. }));
}

#[test]
fn files_without_a_key_are_refused() {
    let dir = dir();
    for content in [
        &b""[..],
        b"hello",
        b"-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA==\n-----END PRIVATE KEY-----\n",
        b"-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAAAAA\n-----END PUBLIC KEY-----\n",
        &[0xff; 100],
        &[b'a'; 1 << 20],
    ] {
        let error = load_error(&private_file(&dir, content));
        assert!(matches!(error, Error::Malformed { .. }), "{error:?}");
    }
}

#[test]
fn keys_are_read_as_editors_save_them_or_the_cause_is_named() {
    let (dir, key) = (dir(), SecretKey::generate());
    let path = dir.path().join("node.key");
    key.save(&path).expect("saving");
    let pem = fs::read_to_string(&path).expect("reading");
    for text in [format!("\u{feff}{pem}"), format!("\u{feff}\r\n{}", pem.replace('\n', "\r\n"))] {
        let loaded = SecretKey::load(private_file(&dir, text.as_bytes())).expect("a key");
        assert_eq!(loaded.node(), key.node());
    }
    let utf_16: Vec<_> =
        format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(SecretKey::load(private_file(&dir, &utf_16)).expect("a key").node(), key.node());
    for (content, cause) in [
        (pem.replace("--", "—").into_bytes(), "typographic dashes"),
        (pem.replace("PRIVATE KEY", "PRIVATE\u{a0}KEY").into_bytes(), "no-break spaces"),
        (pem.replace("-----END", "\u{200b}-----END").into_bytes(), "invisible characters"),
        (pem.replace("-----\n", "-----“\n").into_bytes(), "quotes"),
        (pem.replace('\n', " ").into_bytes(), "in one"),
        (pem.replace('\n', "\\n").into_bytes(), "in one"),
    ] {
        let error = load_error(&private_file(&dir, &content)).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn directories_and_pipes_are_refused_without_blocking() {
    let dir = dir();
    assert!(matches!(load_error(&dir.path().into()), Error::Malformed { .. }));
    assert!(matches!(load_error(&dir.path().join("missing")), Error::Io { .. }));
    let pipe = dir.path().join("pipe");
    let made = Command::new("mkfifo").arg(&pipe).status();
    assert!(made.is_ok_and(|status| status.success()), "mkfifo is part of every Unix");
    assert!(matches!(load_error(&pipe), Error::Malformed { .. }));
}

#[test]
fn keys_of_openssl_are_read_and_ours_are_read_by_it() {
    let dir = dir();
    let path = dir.path().join("openssl.key");
    let openssl = |args: &[&str]| Command::new("openssl").args(args).arg(&path).output();
    let Ok(made) = openssl(&["genpkey", "-algorithm", "ed25519", "-out"]) else {
        rumormill_testkit::skip("there is no openssl");
        return;
    };
    assert!(made.status.success(), "{made:?}");
    let theirs = SecretKey::load(&path).unwrap();
    fs::remove_file(&path).unwrap();
    theirs.save(&path).unwrap();
    let public = openssl(&["pkey", "-pubout", "-outform", "DER", "-in"]).unwrap();
    assert!(public.status.success(), "{public:?}");
    assert!(public.stdout.ends_with(&theirs.node().0));
}
