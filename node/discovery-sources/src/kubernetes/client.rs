//! GET requests to the API server, with the credentials of a service account.

use std::{
    env, error,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use encoding_rs::UTF_8;
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::{
    Request, Uri,
    body::Bytes,
    client::conn::http1,
    header::{ACCEPT, AUTHORIZATION, HOST, RETRY_AFTER, USER_AGENT},
};
use hyper_util::rt::TokioIo;
use rumormill_discovery::{Error, excerpt};
use rumormill_identity::tls::{provider, verifier_of};
use rumormill_transport_api::with_causes;
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// Where the API server listens.
#[derive(Clone, Debug)]
pub(super) struct Server {
    /// A name, or an IP address without brackets.
    host: String,
    port: u16,
    is_tls: bool,
}

/// The client of one look-up. Tokens are replaced, so each look-up reads the files again.
pub(super) struct Client {
    server: Server,
    /// The TLS configuration and the token, which is never sent without TLS.
    credentials: Option<(TlsConnector, String)>,
}

/// A response of the API server.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) retry_after: Option<Duration>,
    pub(super) body: Bytes,
}

type AnyError = Box<dyn error::Error + Send + Sync>;

impl Server {
    pub(super) fn parse(url: &str) -> Result<Self, Error> {
        let parsed = url.parse::<Uri>().ok().filter(|uri| uri.path() == "/").and_then(|uri| {
            let is_tls = uri.scheme_str().filter(|s| ["http", "https"].contains(s))? == "https";
            let host = uri.host()?.trim_matches(['[', ']']).into();
            Some(Self {
                host,
                port: uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }),
                is_tls,
            })
        });
        parsed.ok_or_else(|| {
            Error::config(format!(
                "option 'server' is '{}'; write https://HOST:PORT, with IPv6 in brackets",
                excerpt(url)
            ))
        })
    }

    /// Returns the server that Kubernetes names in the environment of each pod.
    pub(super) fn of_environment() -> Result<Self, Error> {
        let host = env::var("KUBERNETES_SERVICE_HOST").map_err(|_| {
            Error::failed(
                "KUBERNETES_SERVICE_HOST is not set; outside of a pod, set the option server",
            )
        })?;
        let port = env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse().ok());
        Ok(Self { host, port: port.unwrap_or(443), is_tls: true })
    }

    fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl Client {
    pub(super) async fn new(server: Server, account: &Path) -> Result<Self, Error> {
        if !server.is_tls {
            return Ok(Self { server, credentials: None });
        }
        let token = read_account_file(account, "token").await?.trim().into();
        let connector =
            connector(&read_account_file(account, "ca.crt").await?).ok_or_else(|| {
                let path = account.join("ca.crt");
                Error::failed(format!(
                    "{} has no certificate; put the cluster's there",
                    path.display()
                ))
            })?;
        Ok(Self { server, credentials: Some((connector, token)) })
    }

    pub(super) async fn get(&self, path: &str) -> Result<Response, Error> {
        self.try_get(path).await.map_err(|error| {
            if error.is::<LengthLimitError>() {
                return Error::failed("a page is longer than 16 MiB; use the option service");
            }
            let server = self.server.authority();
            let error = with_causes(&*error);
            Error::failed(format!(
                "the API server {server} cannot be asked: {error}; check that it runs, that network \
                 policies allow it, and that ca.crt is its authority"
            ))
        })
    }

    async fn try_get(&self, path: &str) -> Result<Response, AnyError> {
        let request = Request::get(path).header(HOST, self.server.authority());
        let request = request.header(ACCEPT, "application/json").header(USER_AGENT, AGENT);
        let stream = TcpStream::connect((&*self.server.host, self.server.port)).await?;
        let Some((connector, token)) = &self.credentials else {
            return exchange(stream, request.body(Empty::new())?).await;
        };
        let request = request.header(AUTHORIZATION, format!("Bearer {token}")).body(Empty::new())?;
        let name = ServerName::try_from(self.server.host.clone())?;
        exchange(Box::new(Box::pin(connector.connect(name, stream)).await?), request).await
    }
}

pub(super) async fn read_account_file(account: &Path, name: &str) -> Result<String, Error> {
    let path = account.join(name);
    let bytes = tokio::fs::read(&path).await.map_err(|error| {
        let cure = match name {
            "namespace" => "mount the service account, or set the option namespace",
            _ => "set automountServiceAccountToken in the pod, or the option account",
        };
        Error::failed(format!("{} cannot be read: {error}; {cure}", path.display()))
    })?;
    Ok(UTF_8.decode(&bytes).0.into_owned())
}

fn connector(authorities: &str) -> Option<TlsConnector> {
    let certificates = CertificateDer::pem_slice_iter(authorities.as_bytes()).map_while(Result::ok);
    let verifier = verifier_of(&certificates.map(|der| der.to_vec()).collect::<Vec<_>>()).ok()?;
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_safe_default_protocol_versions().ok()?;
    let config = builder.dangerous().with_custom_certificate_verifier(verifier);
    Some(Arc::new(config.with_no_client_auth()).into())
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Empty<Bytes>>,
) -> Result<Response, AnyError> {
    let (mut sender, conn) = http1::handshake(TokioIo::new(stream)).await?;
    let response = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_PAGE_BYTES).collect().await?;
        let retry_after = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        Ok(Response {
            status: head.status.as_u16(),
            retry_after: retry_after.and_then(parse_retry_after),
            body: body.to_bytes(),
        })
    };
    // The response reports the errors of the conn, and may be read after its end.
    let drive = async {
        drop(conn.await);
        std::future::pending().await
    };
    tokio::select! {
        response = response => response,
        never = drive => never,
    }
}

/// Parses seconds or a date (RFC 9110, section 10.2.3).
fn parse_retry_after(text: &str) -> Option<Duration> {
    let until_date =
        || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    let delay = text.parse().ok().map(Duration::from_secs).or_else(until_date)?;
    Some(delay.min(MAX_RETRY_AFTER))
}

/// A longer delay is shortened to this, so that one response cannot end discovery.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(600);
const AGENT: &str = concat!("rumormill/", env!("CARGO_PKG_VERSION"));
/// The length of a response. A longer one is an error.
const MAX_PAGE_BYTES: usize = 16 << 20;
