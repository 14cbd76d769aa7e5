//! The reloading of certificates, also from files that are unusable or hang.
#![cfg(feature = "tls")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

use rumormill_identity::{
    Expiring, Timestamp, read_certificates,
    tls::{AuthorityFiles, CertificateFiles, CertificatePaths, NamedServer},
};
use rumormill_testkit::{Authority, Certificate, Warnings, soon, until};
use tempfile::TempDir;
use tokio::runtime::Builder;

/// A certificate in a folder of its own.
struct Fixture {
    files: Arc<CertificateFiles<Vec<Vec<u8>>>>,
    folder: TempDir,
}

impl Fixture {
    /// The reloading thread calls `on_reload` after it has read the files.
    fn new(on_reload: impl Fn() + Send + 'static) -> Self {
        let folder = tempfile::tempdir().unwrap();
        Certificate::self_signed("localhost").write(folder.path());
        let certificate = Some((folder.path().join("cert.pem"), folder.path().join("key.pem")));
        let caller = std::thread::current().id();
        let files =
            CertificateFiles::load(CertificatePaths { certificate, ca: None }, move |read| {
                if std::thread::current().id() != caller {
                    on_reload();
                }
                NamedServer::new(rustls::ALL_VERSIONS, read).map(|_| read.chain.clone())
            });
        Self { files: files.unwrap(), folder }
    }

    fn renew(&self) {
        Certificate::self_signed("localhost").write(self.folder.path());
    }

    fn is_current(&self) -> bool {
        self.files.get() == read_certificates(&self.folder.path().join("cert.pem")).unwrap()
    }
}

#[test]
fn the_thread_needs_no_runtime_and_ends_with_its_owner() {
    let (reloaded, reloads) = mpsc::sync_channel(8);
    let fixture = Fixture::new(move || reloaded.send(()).unwrap());
    fixture.renew();
    assert_eq!(reloads.recv_timeout(TIMEOUT), Ok(()));
    drop(fixture);
    assert_eq!(reloads.recv_timeout(TIMEOUT), Err(RecvTimeoutError::Disconnected));
}

/// A FIFO cannot play the file system that hangs, since only regular files are opened.
#[test]
fn a_reload_that_hangs_stops_nothing_else() {
    let (started, has_started) = mpsc::sync_channel(8);
    let (_release, released) = mpsc::sync_channel::<()>(0);
    let hung = Fixture::new(move || {
        started.send(()).unwrap();
        released.recv().unwrap_err();
    });
    let before = hung.files.get();
    hung.renew();
    has_started.recv_timeout(TIMEOUT).unwrap();

    let threads = Arc::new(AtomicUsize::new(0));
    let counted = threads.clone();
    let count = move || _ = counted.fetch_add(1, SeqCst);
    let runtime =
        Builder::new_current_thread().enable_time().on_thread_start(count).build().unwrap();
    runtime.block_on(async {
        let dial = || hung.files.catch_up();
        soon(async { tokio::join!(dial(), dial(), dial()) }).await;
        tokio::select! {
            biased;
            () = hung.files.catch_up() => (),
            () = std::future::ready(()) => panic!("the second dial waits, too"),
        }
        assert_eq!(hung.files.get(), before);
        assert!(hung.files.check_expiry().is_some());
        let other = Fixture::new(|| ());
        other.renew();
        until(|| other.is_current()).await;
    });
    drop(runtime);
    assert_eq!(threads.load(SeqCst), 0, "a dial takes no blocking thread");
    drop(hung);
}

#[tokio::test]
async fn a_reload_that_hangs_is_logged_without_a_dial() {
    let (_release, released) = mpsc::sync_channel::<()>(0);
    let hung = Fixture::new(move || _ = released.recv());
    let warnings = Warnings::capture();
    hung.renew();
    until(|| hung.files.check_expiry().is_some() && !warnings.all().is_empty()).await;
    hung.files.check_expiry();
    assert_eq!(warnings.all().len(), 1);
}

#[tokio::test]
async fn unusable_files_are_parsed_and_logged_once() {
    let warnings = Warnings::capture();
    let (reloaded, reloads) = mpsc::sync_channel(8);
    let fixture = Fixture::new(move || reloaded.send(()).unwrap());
    let before = fixture.files.get();
    let of_other_key = Certificate::self_signed("localhost").pem;
    fs::write(fixture.folder.path().join("cert.pem"), of_other_key).unwrap();
    for _ in 0..5 {
        fixture.files.catch_up().await;
    }
    assert_eq!(reloads.try_iter().count(), 1);
    assert_eq!(warnings.all().len(), 1);
    assert_eq!(fixture.files.get(), before);
    fixture.renew();
    until(|| fixture.is_current()).await;
}

#[cfg(unix)]
#[tokio::test]
async fn a_refused_key_is_used_once_its_permissions_are_fixed() {
    use std::os::unix::fs::PermissionsExt;

    let fixture = Fixture::new(|| ());
    let set_mode = |key, mode| fs::set_permissions(key, fs::Permissions::from_mode(mode)).unwrap();
    // The key is never usable before its mode is corrected, however slow this test is.
    let staged = tempfile::tempdir_in(fixture.folder.path()).unwrap();
    Certificate::self_signed("localhost").write(staged.path());
    set_mode(staged.path().join("key.pem"), 0o644);
    for name in ["key.pem", "cert.pem"] {
        fs::rename(staged.path().join(name), fixture.folder.path().join(name)).unwrap();
    }
    fixture.files.catch_up().await;
    assert!(!fixture.is_current());

    set_mode(fixture.folder.path().join("key.pem"), 0o600);
    until(|| fixture.is_current()).await;
}

#[tokio::test]
async fn a_certificate_is_used_from_its_start_date() {
    let fixture = Fixture::new(|| ());
    let start = Timestamp::now().0 + 2;
    Authority::generate().issue_from("localhost", start, TIMEOUT).write(fixture.folder.path());
    fixture.files.catch_up().await;
    until(|| fixture.is_current()).await;
    assert!(Timestamp::now().0 >= start);
}

#[tokio::test]
async fn a_file_of_authorities_fails_dials_only_until_it_has_been_usable() {
    let folder = tempfile::tempdir().unwrap();
    let ca = folder.path().join("cert.pem");
    let files = AuthorityFiles::default();
    for _ in 0..2 {
        let error = files.authorities(&ca).await.unwrap_err().to_string();
        assert!(error.contains("cert.pem failed"), "{error}");
    }
    Certificate::self_signed("localhost").write(folder.path());
    let usable = files.authorities(&ca).await.unwrap();
    fs::write(&ca, "").unwrap();
    assert_eq!(files.authorities(&ca).await.unwrap(), usable);
}

const TIMEOUT: Duration = Duration::from_secs(60);
