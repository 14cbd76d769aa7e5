//! A node of the store, with an HTTP front: `GET`, `PUT` and `DELETE` of `/KEY`.
#![expect(clippy::print_stdout, reason = "the program prints its addresses")]

use std::{convert::Infallible, env, process::ExitCode};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request, Response, StatusCode, body::Incoming, server::conn::http1, service::service_fn,
};
use hyper_util::rt::TokioIo;
use rumormill::{Admission, Node, Preset, Readiness, transport::with_causes};
use rumormill_kv::{Error, Store, Unavailable};
use tokio::{net::TcpListener, signal::ctrl_c};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = run(&env::args().skip(1).collect::<Vec<_>>()).await else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{}", with_causes(&*error));
    ExitCode::FAILURE
}

async fn run(args: &[String]) -> Result<(), Error> {
    let [http, listen, join @ ..] = args else { return Err(USAGE.into()) };
    let listener =
        TcpListener::bind(http).await.map_err(|error| format!("{http}: {error}\n{USAGE}"))?;
    // Any process on this machine may join. A real cluster has a secret or tickets.
    let builder =
        Node::builder("kv", Admission::Open).preset(Preset::Local).readiness(Readiness::Starting);
    // A node that restarts has a fresh key, and keeps its shards by its name.
    let node = builder
        .name(listener.local_addr()?.to_string())
        .listen(listen)
        .join_all(join)
        .start()
        .await?;
    let store = Store::start(&node)?;
    println!("http://{} {}", listener.local_addr()?, node.addresses()[0]);

    tokio::select! {
        served = serve(listener, &store) => served?,
        signal = ctrl_c() => signal?,
    }
    let drained = store.drain(&node).await;
    node.leave().await;
    drained
}

async fn serve(listener: TcpListener, store: &Store) -> Result<(), Error> {
    loop {
        let (socket, store) = (listener.accept().await?.0, store.clone());
        let service = service_fn(move |request| respond(store.clone(), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn respond(
    store: Store,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, body) = handle(&store, request).await.unwrap_or_else(|Unavailable(reason)| {
        (StatusCode::SERVICE_UNAVAILABLE, (reason + "\n").into())
    });
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    Ok(response)
}

async fn handle(
    store: &Store,
    request: Request<Incoming>,
) -> Result<(StatusCode, Vec<u8>), Unavailable> {
    let (head, body) = request.into_parts();
    let key = head.uri.path().trim_start_matches('/');
    let value = match head.method {
        Method::GET => {
            let value = store.get(key).await?;
            return Ok(value.map_or_else(
                || (StatusCode::NOT_FOUND, Vec::new()),
                |value| (StatusCode::OK, value),
            ));
        }
        Method::PUT => match Limited::new(body, MAX_VALUE).collect().await {
            Ok(value) => Some(value.to_bytes().to_vec()),
            Err(_) => {
                return Ok((StatusCode::PAYLOAD_TOO_LARGE, "a value has at most 1 MiB\n".into()));
            }
        },
        Method::DELETE => None,
        _ => return Ok((StatusCode::METHOD_NOT_ALLOWED, "use GET, PUT or DELETE\n".into())),
    };
    store.put(key, value).await?;
    Ok((StatusCode::NO_CONTENT, Vec::new()))
}

const USAGE: &str =
    "usage: kv HTTP_ADDR LISTEN_ADDR [JOIN_ADDR]..., as in kv 127.0.0.1:8001 tcp://127.0.0.1:7001";
const MAX_VALUE: usize = 1 << 20;
