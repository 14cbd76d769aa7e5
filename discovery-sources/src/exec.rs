//! `exec://PROGRAM?args=…`: a [list](parse_list) that a program prints.
//!
//! There is no shell. The program is killed, on Unix with its children, when the node stops waiting.

use std::{
    io,
    process::{ExitStatus, Stdio},
};

use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, MAX_LIST_BYTES, OptionSpec, PORT, SCHEME,
    Source, Template, excerpt, parse_list, submit,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, copy, sink},
    process::{Child, Command},
};

/// The factory of the source `exec`.
pub const FACTORY: Factory = Factory::new("exec", crate::PROVIDER, build).with_options(&[
    OptionSpec::new("args", "none", "The arguments, quoted as in a shell. Nothing is expanded."),
    PORT,
    SCHEME,
]);
submit! { FACTORY }

struct Exec {
    program: String,
    args: Vec<String>,
    template: Template,
}

/// A started program, which is killed when this is dropped.
struct Running(Child);

fn build(context: &Context) -> Result<AnySource, Error> {
    if context.rest().is_empty() {
        return Err(Error::config("the program is missing; write exec:///path/to/program?args=…"));
    }
    let args = shlex::split(context.options().get("args").unwrap_or_default());
    let args = args.ok_or_else(|| Error::config("option 'args' has an open quote; close it"))?;
    Ok(AnySource::new(Exec { program: context.rest().into(), args, template: context.template()? }))
}

impl Source for Exec {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let program = &self.program;
        let mut running = self.start().map_err(|error| {
            Error::failed(format!(
                "{program} cannot be started: {error}; name a program, and its arguments by ?args="
            ))
        })?;
        let mut output = Vec::new();
        let mut messages = Vec::new();
        let status = running.finish(&mut output, &mut messages).await;
        match status.map_err(|error| Error::failed(format!("reading {program} failed: {error}")))? {
            Some(status) if !status.success() => {
                let messages = excerpt(String::from_utf8_lossy(&messages).trim());
                let problem =
                    format!("{program} has ended with {status} and the message '{messages}'");
                Err(Error::failed(problem + "; run it by hand to see why"))
            }
            _ => parse_list(&output, &self.template),
        }
    }
}

impl Exec {
    fn start(&self) -> io::Result<Running> {
        let mut command = Command::new(&self.program);
        command.args(&self.args).kill_on_drop(true);
        for name in ["RUMORMILL_SECRET", "RUMORMILL_INVITATION", "RUMORMILL__ADMISSION__SECRETS"] {
            command.env_remove(name);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        #[cfg(unix)]
        command.process_group(0);
        command.spawn().map(Running)
    }
}

impl Running {
    /// Reads what the program prints, and waits for its end. Returns `None` at once if it prints too much.
    async fn finish(
        &mut self,
        output: &mut Vec<u8>,
        messages: &mut Vec<u8>,
    ) -> io::Result<Option<ExitStatus>> {
        let stdout = self.0.stdout.take().expect("invariant: standard output is piped");
        let stderr = self.0.stderr.take().expect("invariant: standard error is piped");
        let read_output = async {
            stdout.take(MAX_LIST_BYTES as u64 + 1).read_to_end(output).await?;
            if output.len() > MAX_LIST_BYTES {
                Err(io::ErrorKind::FileTooLarge.into())
            } else {
                Ok(())
            }
        };
        match tokio::try_join!(read_output, read_start(stderr, messages)) {
            Ok(_) => self.0.wait().await.map(Some),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(unix)]
impl Drop for Running {
    fn drop(&mut self) {
        use rustix::process::{Pid, Signal, kill_process_group};
        // A child has an id until it was waited for, so the id is not yet that of another process.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            kill_process_group(group, Signal::KILL).unwrap_or_default();
        }
    }
}

/// Reads to the end, and keeps the start.
async fn read_start(mut from: impl AsyncRead + Unpin, into: &mut Vec<u8>) -> io::Result<()> {
    (&mut from).take(MAX_MESSAGE_BYTES).read_to_end(into).await?;
    copy(&mut from, &mut sink()).await.map(drop)
}

/// What is kept of standard error.
const MAX_MESSAGE_BYTES: u64 = 1024;
