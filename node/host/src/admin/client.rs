//! A client of the admin API.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::http1,
    header::{AUTHORIZATION, CONNECTION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use rumormill_primitives::task::boxed;
use rumormill_transport_api::excerpt;
use serde::de::DeserializeOwned;
use serde_json::Value;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinHandle,
    time::timeout,
};

#[cfg(windows)]
use super::named_pipe as socket;
#[cfg(unix)]
use super::unix_socket as socket;
use super::{AdminAddr, ExpectedNode, conns::KEEPALIVE, response::MAX_ERROR_BYTES};

/// A client of a node's or broker's admin API. Each request has its own conn.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{
///     Admission, Node,
///     admin::{AdminAddr, Client, json::Member},
/// };
///
/// # let directory = tempfile::tempdir()?;
/// # let socket = directory.path().join("admin.sock");
/// let builder = Node::builder("docs", Admission::Open).set("admin.socket", socket.display());
/// let node = builder.start().await?;
///
/// let client = Client::new(AdminAddr::Socket(socket));
/// let members: Vec<Member> = client.get_as("/members").await?;
/// assert_eq!(members[0].node, node.id().to_string());
/// client.post("/leave", "").await?;
/// node.operator().left().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    addr: AdminAddr,
    authorization: Option<HeaderValue>,
    deadline: Duration,
    expected: Option<Arc<ExpectedNode>>,
}

/// The lines of an event stream. Dropping it closes the conn.
#[derive(Debug)]
pub struct Lines {
    place: AdminAddr,
    pub(super) body: Incoming,
    buffer: BytesMut,
    /// The bytes of the buffer that have no newline.
    searched: usize,
    _conn: ConnDriver,
}

/// Why a request to the admin API has failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The response is not that of a node, or is longer than 256 MiB.
    #[error("what answers at {place} is no node of this version")]
    Foreign {
        /// The address.
        place: AdminAddr,
    },
    /// A line of an event stream is longer than 256 MiB.
    #[error("{place} has sent a line of more than 256 MiB")]
    LongLine {
        /// The address.
        place: AdminAddr,
    },
    /// The conn broke before the response was complete. The node may have done what was requested.
    #[error("{place} has hung up before it had answered")]
    HungUp {
        /// The address.
        place: AdminAddr,
        /// The cause.
        source: hyper::Error,
    },
    /// No process listens at the address, or the client cannot connect to it.
    #[error("no node answers at {place} (is `rumormill node` running there?)")]
    Nobody {
        /// The address.
        place: AdminAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The node at the address is not that of a configuration's file. The request was not sent.
    #[error(
        "the node at {place} is not that of {}: {reason}; give each node its own admin.socket, or name \
         one by --admin and not by a file",
        .file.display()
    )]
    OtherNode {
        /// The address.
        place: AdminAddr,
        /// The file.
        file: PathBuf,
        /// How the node differs.
        reason: String,
    },
    /// The node refused the request.
    #[error("{text}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The reason that the node gives. Control characters other than line breaks are escaped.
        text: String,
    },
    /// The response did not come in time. The node may still do what was requested.
    #[error("{place} has not answered in {deadline:?}")]
    Slow {
        /// The address.
        place: AdminAddr,
        /// How long the client has waited.
        deadline: Duration,
    },
    /// The socket belongs to another user, who could send any response.
    #[error(
        "the socket {place} belongs to a process of user {uid}, which is neither this one nor root"
    )]
    Stranger {
        /// The address.
        place: AdminAddr,
        /// The id of that user.
        uid: u32,
    },
    /// On Windows, the pipe belongs to another user, who could send any response. The request was not sent.
    #[error("the pipe {place} belongs to {owner}, who is neither this user nor the system")]
    StrangersPipe {
        /// The address.
        place: AdminAddr,
        /// The name of that account.
        owner: String,
    },
    /// The token has characters that an HTTP header cannot carry.
    #[error("the token is none; its file has to hold letters, digits and signs")]
    Token,
}

rumormill_primitives::readable_debug!(ClientError);

/// The task that drives a conn. Dropping it closes the conn.
#[derive(Debug)]
struct ConnDriver(JoinHandle<()>);

impl Client {
    /// Returns a client for `addr`, which waits 10 s for each response.
    pub fn new(addr: AdminAddr) -> Self {
        Self { addr, authorization: None, deadline: DEFAULT_DEADLINE, expected: None }
    }

    /// Returns the client with a token, which it needs over TCP.
    ///
    /// # Errors
    /// [`ClientError::Token`].
    pub fn with_token(self, token: &str) -> Result<Self, ClientError> {
        let value = HeaderValue::try_from(format!("Bearer {token}"));
        let mut value = value.map_err(|_| ClientError::Token)?;
        value.set_sensitive(true);
        Ok(Self { authorization: Some(value), ..self })
    }

    /// Returns the client with another deadline for each response.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Returns a client that sends requests only to this node.
    #[doc(hidden)] // For the program's option --config.
    #[must_use]
    pub fn only_for(self, node: ExpectedNode) -> Self {
        Self { expected: Some(node.into()), ..self }
    }

    /// The address of the node or broker.
    pub fn addr(&self) -> &AdminAddr {
        &self.addr
    }

    /// Sends a GET request for a path and its query. Returns the body of the response.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn.
    pub async fn get(&self, path: &str) -> Result<Bytes, ClientError> {
        self.with_timeout(self.fetch(self.request("GET", path, Bytes::new())?)).await
    }

    /// As [`get`](Self::get), for a response in JSON.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// As for [`get`](Self::get).
    pub async fn get_json(&self, path: &str) -> Result<Value, ClientError> {
        self.parse(&self.get(path).await?)
    }

    /// As [`get`](Self::get), for a response of a type in [`json`](super::json).
    ///
    /// # Errors
    /// [`ClientError`]; it is `Foreign` if the response is not of this type.
    ///
    /// # Cancel safety
    /// As for [`get`](Self::get).
    pub async fn get_as<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.parse(&self.get(path).await?)
    }

    /// Sends a POST request for a path and its query. Returns the body of the response.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn. The node may still do what was requested.
    pub async fn post(&self, path: &str, body: impl Into<Bytes>) -> Result<Bytes, ClientError> {
        self.with_timeout(self.fetch(self.request("POST", path, body.into())?)).await
    }

    /// As [`post`](Self::post), for a response in JSON.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// As for [`post`](Self::post).
    pub async fn post_json(
        &self,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Value, ClientError> {
        self.parse(&self.post(path, body).await?)
    }

    /// As [`post`](Self::post), for a response of a type in [`json`](super::json).
    ///
    /// # Errors
    /// [`ClientError`]; it is `Foreign` if the response is not of this type.
    ///
    /// # Cancel safety
    /// As for [`post`](Self::post).
    pub async fn post_as<T: DeserializeOwned>(
        &self,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<T, ClientError> {
        self.parse(&self.post(path, body).await?)
    }

    /// Opens an event stream. The deadline is for the start of the response.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn.
    pub async fn follow(&self, path: &str) -> Result<Lines, ClientError> {
        self.open_lines(self.request("GET", path, Bytes::new())?).await
    }

    /// As [`follow`](Self::follow), for a stream that a POST request opens, such as `/query`.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Cancel safety
    /// As for [`post`](Self::post).
    pub async fn post_and_follow(
        &self,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Lines, ClientError> {
        self.open_lines(self.request("POST", path, body.into())?).await
    }

    async fn open_lines(&self, request: Request<Full<Bytes>>) -> Result<Lines, ClientError> {
        let (response, conn) = self.with_timeout(self.open(request)).await?;
        let place = self.addr.clone();
        let body = response.into_body();
        Ok(Lines { place, body, buffer: BytesMut::new(), searched: 0, _conn: conn })
    }

    async fn with_timeout<T>(
        &self,
        request: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let slow = |_| ClientError::Slow { place: self.addr.clone(), deadline: self.deadline };
        timeout(self.deadline, request).await.map_err(slow)?
    }

    async fn fetch(&self, request: Request<Full<Bytes>>) -> Result<Bytes, ClientError> {
        let (response, _conn) = self.open(request).await?;
        self.read(response.into_body(), MAX_RESPONSE_BYTES).await
    }

    /// Sends a request, and returns once the headers of a successful response have arrived.
    async fn open(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<(Response<Incoming>, ConnDriver), ClientError> {
        // Each time, since another node may have taken the address of one that has ended.
        if let Some(expected) = &self.expected {
            Box::pin(self.check(expected)).await?;
        }
        self.open_unchecked(request).await
    }

    async fn check(&self, expected: &ExpectedNode) -> Result<(), ClientError> {
        let checked = match expected.check_process(&self.addr, &self.describe("/process").await?) {
            Some(checked) => checked,
            None => expected.check_node(&self.describe("/node").await?),
        };
        checked.map_err(|reason| ClientError::OtherNode {
            place: self.addr.clone(),
            file: expected.file.clone(),
            reason,
        })
    }

    /// Asks whichever node is at the address.
    async fn describe<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let (response, _conn) =
            self.open_unchecked(self.request("GET", path, Bytes::new())?).await?;
        self.parse(&self.read(response.into_body(), MAX_RESPONSE_BYTES).await?)
    }

    async fn open_unchecked(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<(Response<Incoming>, ConnDriver), ClientError> {
        let (response, conn) = match &self.addr {
            AdminAddr::Socket(path) => {
                let connected = socket::connect(path).await;
                match connected.map_err(|source| self.not_connected(source))? {
                    (stream, None) => self.send(stream, request).await?,
                    #[cfg(unix)]
                    (_, Some(uid)) => {
                        return Err(ClientError::Stranger { place: self.addr.clone(), uid });
                    }
                    #[cfg(windows)]
                    (_, Some(owner)) => {
                        return Err(ClientError::StrangersPipe { place: self.addr.clone(), owner });
                    }
                }
            }
            AdminAddr::Tcp(addr) => {
                let stream = connect_tcp(addr).await;
                self.send(stream.map_err(|source| self.not_connected(source))?, request).await?
            }
        };
        let status = response.status();
        if status.is_success() {
            return Ok((response, conn));
        }
        let body = self.read(response.into_body(), MAX_ERROR_BYTES).await?;
        let text = error_text(&body).ok_or_else(|| self.foreign())?;
        Err(ClientError::Refused { status: status.as_u16(), text })
    }

    async fn send(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        request: Request<Full<Bytes>>,
    ) -> Result<(Response<Incoming>, ConnDriver), ClientError> {
        let hung_up = |source| ClientError::HungUp { place: self.addr.clone(), source };
        let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(hung_up)?;
        // An error of the conn fails the response, too, which reports it.
        let conn = ConnDriver(tokio::spawn(boxed(async { driver.await.unwrap_or_default() })));
        let response = sender.send_request(request).await.map_err(hung_up)?;
        Ok((response, conn))
    }

    fn request(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, ClientError> {
        let mut request = Request::builder().method(method).uri(path);
        request = request.header(HOST, HeaderValue::from_static("node"));
        request = request.header(CONNECTION, HeaderValue::from_static("close"));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        // A node has no path that is not a valid URI.
        request.body(Full::new(body)).map_err(|_| ClientError::Refused {
            status: 404,
            text: format!("no such path: {}", excerpt(path)),
        })
    }

    async fn read(&self, mut body: Incoming, limit: usize) -> Result<Bytes, ClientError> {
        let mut bytes = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let hung_up = |source| ClientError::HungUp { place: self.addr.clone(), source };
            let Ok(data) = frame.map_err(hung_up)?.into_data() else { continue };
            if limit - bytes.len() < data.len() {
                return Err(self.foreign());
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.freeze())
    }

    fn parse<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, ClientError> {
        serde_json::from_slice(bytes).map_err(|_| self.foreign())
    }

    fn foreign(&self) -> ClientError {
        ClientError::Foreign { place: self.addr.clone() }
    }

    fn not_connected(&self, source: io::Error) -> ClientError {
        ClientError::Nobody { place: self.addr.clone(), source }
    }
}

impl Lines {
    /// Waits for the next line, and returns it without its newline. Returns `None` when the stream
    /// or the conn has ended; [`next_line`](Self::next_line) tells the two apart.
    ///
    /// Cancel-safe: the next call continues with a line that has arrived in part.
    pub async fn next(&mut self) -> Option<Bytes> {
        self.next_line().await.ok().flatten()
    }

    /// Waits for the next line, and returns it without its newline. Returns `None` when the stream
    /// has ended in order.
    ///
    /// # Errors
    /// [`ClientError::HungUp`] and [`ClientError::LongLine`]; there are no further lines.
    ///
    /// # Cancel safety
    /// The next call continues with a line that has arrived in part.
    pub async fn next_line(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            let unsearched = self.buffer.get(self.searched..).unwrap_or_default();
            if let Some(end) = memchr::memchr(b'\n', unsearched) {
                let mut line = self.buffer.split_to(self.searched + end + 1);
                line.truncate(self.searched + end);
                self.searched = 0;
                // The spaces before it are the heartbeats of a quiet stream.
                let line = line.freeze();
                return Ok(Some(line.slice_ref(line.trim_ascii_start())));
            }
            self.searched = self.buffer.len();
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            let hung_up = |source| ClientError::HungUp { place: self.place.clone(), source };
            let data = frame.map_err(hung_up)?.into_data().unwrap_or_default();
            if self.buffer.len() + data.len() > MAX_RESPONSE_BYTES {
                return Err(ClientError::LongLine { place: self.place.clone() });
            }
            self.buffer.extend_from_slice(&data);
        }
    }
}

impl Drop for ConnDriver {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Connects to an address at which no node may listen. The kernel may then choose the same port as the
/// local one, and TCP connects the socket to itself. A reset frees the port at once.
async fn connect_tcp(addr: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(addr).await?;
    if stream.local_addr()? == stream.peer_addr()? {
        stream.set_zero_linger()?;
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    // The reader of a stream sends nothing, and would never learn that the node's machine has restarted.
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive).unwrap_or_default();
    Ok(stream)
}

/// Returns the reason in the body of an error response: from JSON, or the first line of plain text,
/// as `/readyz` has it.
fn error_text(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body).ok()?;
    match serde_json::from_str::<Value>(text) {
        Ok(value) => Some(escaped(value.get("error")?.as_str()?)),
        Err(_) => Some(escaped(text.lines().next()?)),
    }
}

/// Escapes all characters that could control a terminal, except for line breaks.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '\n' | '"' | '\'' | '\\' => escaped.push(letter),
            _ => escaped.extend(letter.escape_debug()),
        }
    }
    escaped
}

const DEFAULT_DEADLINE: Duration = Duration::from_secs(10);
/// The maximum size of a response body, and of a line in a stream.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
