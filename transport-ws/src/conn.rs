//! Turns a stream into a conn after the handshake of WebSocket.

use rumormill_transport_api::{Addr, Conn, EventLoop, Info, Result, bytes::BytesMut};
use tokio::io::AsyncRead;

use crate::{Settings, UrlPath, WsReader, WsWriter, frame::Role, output::SharedOutput};

/// Returns the conn over the halves of a stream. `buffer` has what arrived behind the handshake.
pub(crate) fn conn<R: AsyncRead + Unpin + Send + 'static, W>(
    (read, write): (R, W),
    info: Info,
    role: Role,
    settings: &Settings,
    buffer: BytesMut,
) -> Conn<WsReader<R, W>, WsWriter<W>> {
    let framing = settings.tcp.framing;
    let output = SharedOutput::new(write, role, framing.buffer.get());
    Conn {
        info,
        writer: WsWriter::new(output.clone(), framing.max_message),
        reader: WsReader::new(read, output, role, framing, buffer).with_pings(settings.ping),
    }
}

/// Notes in which loop the stream of a conn is registered, and keeps that loop running.
pub(crate) fn in_event_loop<R, W>(
    Conn { info, reader, writer }: Conn<WsReader<R, W>, WsWriter<W>>,
    event_loop: Option<EventLoop>,
) -> Conn<WsReader<R, W>, WsWriter<W>> {
    let reader = reader.in_event_loop(event_loop.clone());
    Conn { info, reader, writer: writer.in_event_loop(event_loop) }
}

/// Returns `addr` with `path` in the form in which `given` has it: behind the port, or as an option.
pub(crate) fn with_path(addr: &Addr, path: &UrlPath, given: &Addr) -> Result<Addr> {
    match path.as_str() {
        "/" => Ok(addr.clone()),
        path if given.rest().ends_with(path) => format!("{addr}{path}").parse(),
        path => format!("{addr}?path={path}").parse(),
    }
}
