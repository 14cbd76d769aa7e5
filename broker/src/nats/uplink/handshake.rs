//! The beginning of a conn to a hub: TLS, the credentials, and the hub's subscriptions.

use std::time::Duration;

use rumormill_tcp_socket::{Settings as TcpSettings, dial};
use rumormill_transport_api::with_causes;
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use super::{
    demand::Demand,
    error::HubError,
    hub_info::HubInfo,
    login::Login,
    op::{Op, parse},
    settings::{Hub, Settings},
    tls::Connector,
};
use crate::nats::{
    Server,
    input::Input,
    op::ParseError,
    stream::{Stream, WriteHalf},
};

/// A conn that the hub has accepted.
pub(super) struct Accepted {
    pub(super) input: Input,
    pub(super) writer: WriteHalf,
    pub(super) info: HubInfo,
    pub(super) demand: Demand,
}

/// Connects to a hub under a name. The files of the options are read again.
pub(super) async fn connect(
    server: &Server,
    settings: &Settings,
    hub: &Hub,
    name: &str,
) -> Result<Accepted, HubError> {
    let limit = server.inner.limits().handshake;
    let mut accepted = within(limit, log_in(server, settings, hub, name)).await?;
    // Many subscriptions take long on a slow link, so each step has the whole time.
    while !within(limit, accepted.step(server)).await? {}
    if accepted.info.has_jetstream {
        accepted.demand.add_jetstream();
    }
    accepted.info.limit_payload(settings.max_payload);
    Ok(accepted)
}

async fn within<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, HubError>>,
) -> Result<T, HubError> {
    timeout(limit, step).await.unwrap_or(Err(HubError::Timeout(limit)))
}

/// Opens a conn, and sends the credentials and a `PING`.
async fn log_in(
    server: &Server,
    settings: &Settings,
    hub: &Hub,
    name: &str,
) -> Result<Accepted, HubError> {
    let login = Login::load(settings.auth.as_deref())?;
    let dialled = dial(&hub.addr, TcpSettings::default()).await;
    let tcp = dialled.map_err(|error| HubError::Dial(with_causes(&error)))?.stream;
    let (Stream { reader, mut writer, is_readable, .. }, info) = open(tcp, settings, hub).await?;
    if is_readable && matches!(login, Login::Token(_) | Login::User { .. }) {
        server.plain_hub_login.call_once(|| {
            tracing::warn!(
                hub = %hub.addr,
                "the broker sends its password or token to the hub without TLS, so the network can read it; \
                 turn TLS on at the hub, and write tls:// in its address"
            );
        });
    }
    // With `lang` the hub would take this for a client. The protocol is that of any version, and a hub may
    // require a minimum. With the account, a new conn of this name replaces a stale one.
    let mut connect = json!({
        "name": name,
        "cluster": cluster_name(server, name, &info),
        "version": info.version,
        "headers": true,
        "remote_account": "$G",
    });
    login.add_to(&mut connect, &info.nonce);
    writer.write_all(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?;
    writer.flush().await?;
    Ok(Accepted { input: Input::new(reader), writer, info, demand: Demand::default() })
}

/// Returns the cluster that the broker claims to be. A cluster of hubs shares the messages of a group fairly
/// only among leaves that name one. It may have no spaces, and must not be that of the hub.
///
/// A single hub replaces a conn with the same name and cluster, such as one from before a crash. A cluster
/// of hubs does not notice such a conn at another server, and would pass no message between the two.
fn cluster_name(server: &Server, name: &str, info: &HubInfo) -> String {
    let name = if info.is_in_cluster { &server.id } else { name };
    format!("leaf-{}", name.replace(char::is_whitespace, "_"))
}

impl Accepted {
    /// Handles the operations that have arrived, and reads more. These are the permissions and the
    /// subscriptions, which the hub sends before it handles the `PING`. Returns whether the `PONG` has come.
    async fn step(&mut self, server: &Server) -> Result<bool, HubError> {
        while let Some((op, len)) = parse(self.input.bytes())? {
            match op {
                Op::Error(text) => return Err(HubError::reported(text)),
                Op::Info(json) => self.info.update(json)?,
                Op::Interest(it) => self.demand.apply(it, &server.inner.subscription_memory),
                Op::Ping => {
                    self.writer.write_all(b"PONG\r\n").await?;
                    self.writer.flush().await?;
                }
                Op::Pong => {
                    self.input.consume(len);
                    return Ok(true);
                }
                // No subscription is announced yet.
                Op::Message(_) | Op::Ok => (),
            }
            self.input.consume(len);
        }
        if self.input.read().await? == 0 { Err(HubError::Closed) } else { Ok(false) }
    }
}

/// Reads the first `INFO`, and begins TLS if either side wants it.
async fn open(
    mut tcp: TcpStream,
    settings: &Settings,
    hub: &Hub,
) -> Result<(Stream, HubInfo), HubError> {
    let secure = async |tcp| {
        let connector =
            settings.connector.clone().map_or_else(|| Connector::load(&settings.tls), Ok)?;
        connector.connect(&hub.host, tcp).await.map_err(HubError::Tls)
    };
    if settings.tls.is_first {
        let mut stream = secure(tcp).await?;
        let info = first_info(&mut stream.reader).await?;
        return Ok((stream, info));
    }
    let info = first_info(&mut tcp).await?;
    if info.offers_tls {
        Ok((secure(tcp).await?, info))
    } else if settings.tls.is_required {
        Err(HubError::NoTls)
    } else {
        Ok((tcp.into(), info))
    }
}

/// Reads no more than the first line, so that nothing from before TLS is taken for a part of it.
async fn first_info(reader: &mut (impl AsyncRead + Unpin)) -> Result<HubInfo, HubError> {
    let mut line = Vec::new();
    let mut byte = [0];
    while byte != *b"\n" {
        if reader.read(&mut byte).await? == 0 {
            return Err(HubError::Closed);
        }
        line.extend(byte);
        if line.len() > MAX_FIRST_LINE_LEN {
            return Err(HubError::NoHub(ParseError::LineTooLong));
        }
    }
    let mut info = HubInfo::default();
    match parse(&line).map_err(HubError::NoHub)? {
        Some((Op::Info(json), _)) => info.update(json)?,
        Some((Op::Error(text), _)) => return Err(HubError::reported(text)),
        _ => return Err(HubError::NoHub(ParseError::Unknown)),
    }
    if info.is_for_leaves() { Ok(info) } else { Err(HubError::ClientPort) }
}

const MAX_FIRST_LINE_LEN: usize = 32 << 10;
