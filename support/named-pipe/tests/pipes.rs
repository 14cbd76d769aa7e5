//! Listeners and streams. These tests run on Windows, or under wine.

use std::{
    env,
    fs::File,
    io,
    path::Path,
    process::{self, Command},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    thread,
};

use rumormill_named_pipe::{Error, PipeListener, PipeName, PipeStream, connect};
use rumormill_testkit::soon;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test]
async fn both_directions_end_separately() {
    let (mut client, mut server, _listener) = pair().await;
    client.write_all(b"request").await.unwrap();
    client.shutdown().await.unwrap();
    let mut received = Vec::new();
    soon(server.read_to_end(&mut received)).await.unwrap();
    assert_eq!(received, b"request");
    server.write_all(b"reply").await.unwrap();
    server.shutdown().await.unwrap();
    received.clear();
    soon(client.read_to_end(&mut received)).await.unwrap();
    assert_eq!(received, b"reply");
}

#[tokio::test]
async fn unread_data_survives_the_close() {
    for len in [10, 50_000, 3_000_000] {
        let (client, server, listener) = pair().await;
        arrives_after_close(client, server, len).await;
        drop(listener);
        let (client, server, _listener) = pair().await;
        arrives_after_close(server, client, len).await;
    }
}

async fn arrives_after_close(mut from: PipeStream, mut to: PipeStream, len: usize) {
    let sent = vec![7; len];
    let mut received = Vec::new();
    let writing = async {
        from.write_all(&sent).await.unwrap();
        from.shutdown().await.unwrap();
        drop(from);
    };
    let ((), read) = tokio::join!(writing, soon(to.read_to_end(&mut received)));
    read.unwrap();
    assert!(received == sent, "{} of {len} bytes arrived", received.len());
}

/// The test starts its own program again, which writes and ends before anything is read.
#[tokio::test]
async fn data_outlives_the_process_that_wrote_it() {
    let sent = vec![7; 50_000];
    if let Ok(path) = env::var(WRITE_TO) {
        let mut client = connect(&path.parse().unwrap()).await.unwrap();
        client.write_all(&sent).await.unwrap();
        client.shutdown().await.unwrap();
        process::exit(0);
    }
    let name = name();
    let mut listener = PipeListener::bind(&name).unwrap();
    let child = Command::new(env::current_exe().unwrap())
        .args(["data_outlives_the_process_that_wrote_it"])
        .env(WRITE_TO, name.path())
        .output()
        .unwrap();
    assert!(child.status.success(), "{child:?}");
    let mut received = Vec::new();
    let mut server = soon(listener.accept()).await.unwrap();
    soon(server.read_to_end(&mut received)).await.unwrap();
    assert!(received == sent, "{} bytes arrived", received.len());
}

#[tokio::test]
async fn a_dropped_writer_ends_its_direction() {
    let (client, mut server, _listener) = pair().await;
    let (mut reader, writer) = client.into_split();
    drop(writer);
    assert_eq!(soon(server.read(&mut [0])).await.unwrap(), 0);
    server.write_all(b"x").await.unwrap();
    assert_eq!(soon(reader.read(&mut [0; 8])).await.unwrap(), 1);
}

#[tokio::test]
async fn a_missing_pipe_is_not_found() {
    let error = connect(&name()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error:?}");
}

#[tokio::test]
async fn a_name_in_use_is_refused() {
    if Path::new(r"C:\windows\system32\winecfg.exe").exists() {
        // Wine lets two listeners have one name, so there is nothing to test.
        return;
    }
    let name = name();
    let first = PipeListener::bind(&name).unwrap();
    let second = PipeListener::bind(&name);
    assert!(matches!(second, Err(Error::InUse)), "{second:?}");
    drop(first);
    soon(bind_when_free(&name)).await;
}

#[tokio::test]
async fn clients_wait_for_a_busy_listener() {
    let name = name();
    let mut listener = PipeListener::bind(&name).unwrap();
    let clients: Vec<_> = (0..100)
        .map(|_| {
            let name = name.clone();
            tokio::spawn(async move { connect(&name).await.unwrap() })
        })
        .collect();
    let mut streams = Vec::new();
    while streams.len() < clients.len() {
        streams.push(soon(listener.accept()).await.unwrap());
    }
    for client in clients {
        soon(client).await.unwrap();
    }
}

#[tokio::test]
async fn clients_that_left_do_not_stop_the_listener() {
    let name = name();
    let mut listener = PipeListener::bind(&name).unwrap();
    for _ in 0..16 {
        drop(connect(&name).await.unwrap());
    }
    let (client, ()) = tokio::join!(soon(call(&name)), soon(serve_one(&mut listener)));
    client.unwrap();
}

/// Clients that connect again and again meet the listener before it is ready.
#[tokio::test]
async fn impatient_clients_do_not_block_the_listener() {
    for _ in 0..20 {
        let (name, stop) = (name(), Arc::new(AtomicBool::new(false)));
        let (path, should_stop) = (name.path().to_owned(), stop.clone());
        let impatient = thread::spawn(move || {
            while !should_stop.load(Relaxed) {
                let _ = File::options().read(true).write(true).open(&path);
                thread::yield_now();
            }
        });
        let mut listener = PipeListener::bind(&name).unwrap();
        stop.store(true, Relaxed);
        impatient.join().unwrap();
        let (client, ()) = tokio::join!(soon(call(&name)), soon(serve_one(&mut listener)));
        client.unwrap();
    }
}

async fn call(name: &PipeName) -> io::Result<PipeStream> {
    let mut client = connect(name).await?;
    client.write_all(b"!").await?;
    Ok(client)
}

/// Accepts clients until one has written something.
async fn serve_one(listener: &mut PipeListener) {
    loop {
        let Ok(mut stream) = listener.accept().await else { continue };
        if stream.read(&mut [0]).await.is_ok_and(|len| len == 1) {
            return;
        }
    }
}

async fn bind_when_free(name: &PipeName) -> PipeListener {
    loop {
        match PipeListener::bind(name) {
            Ok(listener) => return listener,
            Err(Error::InUse) => tokio::task::yield_now().await,
            Err(error) => panic!("{error:?}"),
        }
    }
}

async fn pair() -> (PipeStream, PipeStream, PipeListener) {
    let name = name();
    let mut listener = PipeListener::bind(&name).unwrap();
    let (client, server) = tokio::join!(connect(&name), soon(listener.accept()));
    (client.unwrap(), server.unwrap(), listener)
}

fn name() -> PipeName {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name = format!("rumormill-test-{}-{}", process::id(), NEXT.fetch_add(1, Relaxed));
    name.parse().unwrap()
}

const WRITE_TO: &str = "RUMORMILL_TEST_WRITE_TO";
