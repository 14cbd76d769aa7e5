//! The released items that only Windows has, as uses that compile while they are there.
//!
//! `dev/compat/` records all other items, on Unix.

use std::{fmt::Debug, io};

use rumormill_named_pipe::{self as named_pipe, PipeName, PipeStream};
use rumormill_transport_api::{
    Conn, Factory, FrameReader, FrameWriter, Framing, Options, Result, Transport,
};
use rumormill_transport_pipe::{
    FACTORY, Pipe, PipeConn, PipeListener, PipeReader, PipeWriter, Settings,
};
use tokio::io::{AsyncRead, AsyncWrite};

const _: Factory = FACTORY;

fn _pipe(
    settings: Settings,
) -> impl Transport<Reader = PipeReader, Writer = PipeWriter, Listener = PipeListener>
+ Clone
+ Debug
+ Default {
    Pipe::new(settings)
}

fn _conn(
    conn: PipeConn,
) -> Conn<FrameReader<named_pipe::PipeReader>, FrameWriter<named_pipe::PipeWriter>> {
    conn
}

fn _settings(settings: Settings, options: &Options) -> Result<impl Copy + Debug + Default + Eq> {
    let _: Framing = settings.framing;
    settings.with(options)
}

async fn _connect(name: &PipeName) -> io::Result<impl AsyncRead + AsyncWrite + Debug + Send> {
    named_pipe::connect(name).await
}

fn _bind(name: &PipeName) -> named_pipe::Result<impl Debug + Send> {
    named_pipe::PipeListener::bind(name)
}

async fn _accept(listener: &mut named_pipe::PipeListener) -> io::Result<PipeStream> {
    let _: &PipeName = listener.name();
    listener.accept().await
}

fn _split(stream: PipeStream) -> (impl AsyncRead + Debug + Send, impl AsyncWrite + Debug + Send) {
    stream.into_split()
}
