//! Passes the requests of the page on to the admin API.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body as _, Frame, Incoming},
    header::{AUTHORIZATION, HeaderValue, SET_COOKIE},
    http::request::Parts,
};
use rumormill_transport_api::with_causes;
use serde_json::Value;

use super::gate::{Admitted, Gate, Refused};
use crate::admin::{
    client::{Client, ClientError, Lines},
    conns::{Conn, RequestHandler},
    counters::AdminCounters,
    page,
    response::{Body, HttpError, bytes_response, json_response, stream_response},
};

/// Answers the requests of the page: with its own files, and with what the admin API answers.
#[derive(Debug)]
pub(super) struct Proxy {
    gate: Gate,
    client: Client,
    /// Nodes whose members are shown beside those of the main one.
    others: Vec<Client>,
    counters: AdminCounters,
}

impl Proxy {
    pub(super) fn new(gate: Gate, client: Client, others: Vec<Client>) -> Self {
        Self { gate, client, others, counters: AdminCounters::default() }
    }

    async fn respond(&self, head: &Parts) -> Result<Response<Body>, HttpError> {
        let path = head.uri.path();
        let query = head.uri.query().unwrap_or_default();
        // The page asks for a token when the node refuses the one that the dashboard has started with.
        let token = head.headers.get(AUTHORIZATION);
        let token = token.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        match self.gate.admit(&head.method, path, query, &head.headers) {
            Ok(Admitted::Cookie) => Ok(self.open_page()),
            Ok(Admitted::Path(path)) if head.method == Method::GET => {
                self.get(path, query, token).await
            }
            Ok(Admitted::Path(path)) if head.method == Method::POST => {
                self.post(path, query, token).await
            }
            Ok(Admitted::Path(_)) => Err(HttpError::method_not_allowed("GET, POST")),
            Err(refused) => Ok(refusal(refused)),
        }
    }

    /// Returns the cookie, and a page that leads to the live one. A redirect would not do: if the
    /// address was opened from another site, browsers keep the cookie back from where it leads.
    fn open_page(&self) -> Response<Body> {
        let path = self.gate.path();
        let text = format!(
            "<!doctype html><meta charset=utf-8><meta http-equiv=refresh content=\"0;url={path}\">\
             <title>rumormill</title><p><a href=\"{path}\">Open the page</a>"
        );
        let mut response = bytes_response(StatusCode::OK, "text/html; charset=utf-8", text);
        let cookie = HeaderValue::from_str(&self.gate.set_cookie());
        response.headers_mut().extend(cookie.ok().map(|cookie| (SET_COOKIE, cookie)));
        page::protect(&mut response);
        response
    }

    async fn get(
        &self,
        path: &str,
        query: &str,
        token: Option<&str>,
    ) -> Result<Response<Body>, HttpError> {
        if let Some(file) = page::file(path) {
            return Ok(file);
        }
        if path == "/address" {
            return Ok(json_response(&self.client.addr().to_string()));
        }
        if path == "/views" {
            let addrs = self.others.iter().map(|client| client.addr().to_string());
            return Ok(json_response(&addrs.collect::<Value>()));
        }
        if let Some(number) = path.strip_prefix("/views/") {
            let client = number.parse().ok().and_then(|number: usize| self.others.get(number));
            let client = client.ok_or_else(no_such_path)?;
            return Ok(json_bytes(view(client, token).await.map_err(failure)?));
        }
        let client = with_token(&self.client, token).map_err(failure)?;
        if path == "/events" {
            let lines = client.follow(&format!("{path}?{query}")).await.map_err(failure)?;
            return Ok(stream_response(EventStream(lines).boxed_unsync()));
        }
        if path == "/metrics" {
            let page = client.get(path).await.map_err(failure)?;
            return Ok(bytes_response(StatusCode::OK, "text/plain; charset=utf-8", page));
        }
        if !READ.contains(&path) {
            return Err(no_such_path());
        }
        Ok(json_bytes(client.get(path).await.map_err(failure)?))
    }

    async fn post(
        &self,
        path: &str,
        query: &str,
        token: Option<&str>,
    ) -> Result<Response<Body>, HttpError> {
        if !CHANGE.contains(&path) {
            return Err(no_such_path());
        }
        let client =
            with_token(&self.client, token).map_err(failure)?.with_deadline(CHANGE_TIMEOUT);
        let path = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        Ok(json_bytes(client.post(&path, "").await.map_err(failure)?))
    }
}

impl RequestHandler for Proxy {
    fn counters(&self) -> &AdminCounters {
        &self.counters
    }

    async fn handle(&self, request: Request<Incoming>, conn: &Conn) -> Response<Body> {
        // The client of the admin API has deadlines of its own.
        conn.set_timeout(None);
        let (head, _) = request.into_parts();
        let response = self.respond(&head).await.unwrap_or_else(HttpError::into_response);
        let is_endless = response.body().size_hint().upper().is_none();
        conn.set_timeout((!is_endless).then_some(RESPONSE_TIMEOUT));
        response
    }
}

/// Returns the client with the token that the operator has entered, if there is one.
fn with_token(client: &Client, token: Option<&str>) -> Result<Client, ClientError> {
    token.map_or_else(|| Ok(client.clone()), |token| client.clone().with_token(token))
}

/// Returns the members as another node sees them. Unlike `/members`, `/routes` waits for no tags.
async fn view(client: &Client, token: Option<&str>) -> Result<Bytes, ClientError> {
    match with_token(client, token)?.get("/routes").await {
        // Tokens are replaced one node at a time, so this one may still have the former token.
        Err(ClientError::Refused { status: 401, .. }) if token.is_some() => {
            client.get("/routes").await
        }
        members => members,
    }
}

fn json_bytes(bytes: Bytes) -> Response<Body> {
    bytes_response(StatusCode::OK, "application/json", bytes)
}

/// Returns a text for the operator, whose browser shows it.
fn refusal(refused: Refused) -> Response<Body> {
    let text = format!("{refused}\n");
    let mut response = bytes_response(StatusCode::FORBIDDEN, "text/plain; charset=utf-8", text);
    page::protect(&mut response);
    response
}

fn no_such_path() -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, "the page has no such path")
}

/// Passes on what the admin API has refused. All else means that it cannot be reached.
fn failure(error: ClientError) -> HttpError {
    let status = match &error {
        ClientError::Refused { status, .. } => StatusCode::from_u16(*status).ok(),
        _ => None,
    };
    HttpError::new(status.unwrap_or(StatusCode::BAD_GATEWAY), with_causes(&error))
}

/// Passes on an event stream until it ends, with the heartbeats that the page waits for.
struct EventStream(Lines);

impl hyper::body::Body for EventStream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Pin::new(&mut self.0.body).poll_frame(context).map(|frame| frame?.ok().map(Ok))
    }
}

/// The JSON that the page reads. Besides events and metrics, it needs nothing else of the admin API.
///
/// No query is passed on, so `/parked` shows no job. Its refusal shows whether the token may operate the node.
const READ: [&str; 7] =
    ["/conns", "/members", "/node", "/parked", "/process", "/status", "/topics"];
/// What the page changes, after it has asked.
const CHANGE: [&str; 3] = ["/forget", "/leave", "/reload"];
/// Longer than a node waits for its program to reload.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(70);
/// How long the browser may take to read a response, unless it is that of events.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
