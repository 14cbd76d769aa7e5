//! `exec://PROGRAM?args=…`: a [list](parse_list) that a program prints.
//!
//! There is no shell. The program is ended, on Unix with its children, when the node stops waiting.

use std::{io::ErrorKind, time::Duration};

use rumormill_child_process::{Exited, Failure, Output, Program};
use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, MAX_LIST_BYTES, OptionSpec, PORT, SCHEME,
    Source, Template, excerpt, parse_list, submit,
};

/// The factory of the source `exec`.
pub const FACTORY: Factory = Factory::new("exec", crate::PROVIDER, build).with_options(&[
    OptionSpec::new("args", "none", "The arguments, quoted as in a shell. Nothing is expanded."),
    PORT,
    SCHEME,
]);
submit! { FACTORY }

struct Exec {
    name: String,
    program: Program,
    template: Template,
}

fn build(context: &Context) -> Result<AnySource, Error> {
    if context.rest().is_empty() {
        return Err(Error::config("the program is missing; write exec:///path/to/program?args=…"));
    }
    let args = shlex::split(context.options().get("args").unwrap_or_default());
    let args = args.ok_or_else(|| Error::config("option 'args' has an open quote; close it"))?;
    let args = args.into_iter().map(Into::into).collect();
    let program = Program::new(context.rest().into(), args, Output::Captured(MAX_LIST_BYTES));
    Ok(AnySource::new(Exec { name: context.rest().into(), program, template: context.template()? }))
}

impl Source for Exec {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        // The node has the timeout, and drops this future then.
        let problem = match self.program.run(&[], &[], Duration::MAX).await {
            Ok(Exited { status, output, .. }) if status.success() => {
                return parse_list(&output, &self.template);
            }
            Ok(Exited { status, messages, .. }) => {
                let messages = excerpt(&messages);
                format!(
                    "has ended with {status} and the message '{messages}'; run it by hand to see why"
                )
            }
            Err(Failure::NotStarted(error)) if error.kind() != ErrorKind::InvalidData => {
                format!("cannot be started: {error}; name a program, and its arguments by ?args=")
            }
            Err(Failure::TooMuchOutput(max)) => {
                format!("prints a list that is longer than {} MiB", max >> 20)
            }
            Err(failure) => failure.to_string(),
        };
        Err(Error::failed(format!("{} {problem}", self.name)))
    }
}
