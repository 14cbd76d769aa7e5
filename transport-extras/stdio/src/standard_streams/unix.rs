//! Moves the streams to other descriptors, so that nothing else can print between the messages.

use std::{
    fs::File,
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net,
    },
};

use rustix::{
    fs::{FileType, fstat},
    io::ioctl_fionbio,
    stdio::{dup2_stdin, dup2_stdout},
};
use tokio::net::{UnixStream, unix::pipe};

use crate::streams::{Input, Output};

/// What standard input and output were before. Now the input is empty, and what is printed goes to
/// standard error. Dropping it restores them.
#[derive(Debug)]
pub(crate) struct StandardStreams {
    input: OwnedFd,
    output: OwnedFd,
    is_kept: bool,
}

impl StandardStreams {
    /// Takes the streams. Returns `None` if they are taken.
    pub(crate) fn take() -> io::Result<Option<Self>> {
        if !super::take() {
            return Ok(None);
        }
        let moved = Self::redirect();
        if moved.is_err() {
            super::give_back();
        }
        moved.map(Some)
    }

    fn redirect() -> io::Result<Self> {
        // What was printed before belongs in front of the messages, where the peer reports it.
        io::stdout().flush()?;
        let streams = Self {
            input: io::stdin().as_fd().try_clone_to_owned()?,
            output: io::stdout().as_fd().try_clone_to_owned()?,
            is_kept: false,
        };
        dup2_stdin(File::open("/dev/null")?)?;
        dup2_stdout(io::stderr())?;
        Ok(streams)
    }

    pub(crate) fn open(&self) -> io::Result<(Input, Output)> {
        Ok((input(self.input.try_clone()?)?, output(self.output.try_clone()?)?))
    }

    /// Leaves the streams to the conn, for good.
    pub(crate) fn keep(mut self) {
        self.is_kept = true;
    }

    fn restore(&self) -> io::Result<()> {
        ioctl_fionbio(&self.input, false)?;
        ioctl_fionbio(&self.output, false)?;
        dup2_stdin(&self.input)?;
        Ok(dup2_stdout(&self.output)?)
    }
}

impl Drop for StandardStreams {
    fn drop(&mut self) {
        if !self.is_kept {
            match self.restore() {
                Ok(()) => super::give_back(),
                Err(error) => tracing::warn!(%error, "standard output could not be restored"),
            }
        }
    }
}

/// Reads from `descriptor`, without a thread if the system can tell when there is something.
pub(crate) fn input(descriptor: OwnedFd) -> io::Result<Input> {
    Ok(match file_type(&descriptor)? {
        FileType::Fifo => Input::new(pipe::Receiver::from_owned_fd(descriptor)?),
        FileType::Socket => Input::new(socket(descriptor)?),
        _ => Input::new(file(descriptor)),
    })
}

/// Writes to `descriptor`, without a thread if the system can tell when there is room.
pub(crate) fn output(descriptor: OwnedFd) -> io::Result<Output> {
    Ok(match file_type(&descriptor)? {
        FileType::Fifo => Output::new(pipe::Sender::from_owned_fd(descriptor)?, None),
        // The input may be the same socket, so only a shutdown ends this direction.
        FileType::Socket => Output::new(socket(descriptor)?.into_split().1, None),
        _ => Output::new(file(descriptor), None),
    })
}

fn file_type(descriptor: &OwnedFd) -> io::Result<FileType> {
    Ok(FileType::from_raw_mode(fstat(descriptor)?.st_mode))
}

fn socket(descriptor: OwnedFd) -> io::Result<UnixStream> {
    let socket = net::UnixStream::from(descriptor);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

fn file(descriptor: OwnedFd) -> tokio::fs::File {
    File::from(descriptor).into()
}
