//! Uses the invitation of `rumormill node`, before the node starts.

use std::{
    env,
    io::{self, BufRead, IsTerminal},
};

use rumormill_host::{
    Secret, Setup, SetupError,
    config::{Loaded, Sources, Tls},
    tickets::{Invitation, ParseError, StateDir},
};
use rumormill_registry::Registry;
use rumormill_transport_api::with_causes;
use tracing::warn;

use super::{
    defaults::Error,
    state::{self, is_configured, is_set},
};
use crate::{
    Error as CliError, Result, output,
    service::{FlagNames, list},
};

/// The text of an invitation, as the operator has given it.
pub(super) struct GivenInvitation {
    text: String,
    /// Whether it is from the environment, where it may have stayed since an earlier start.
    is_variable: bool,
}

/// The options of `rumormill node` that concern an invitation.
pub(super) struct Options<'a> {
    pub(super) sources: &'a Sources,
    pub(super) names: &'a FlagNames,
    pub(super) setup: Setup,
    /// Whether `setup` has the default addresses, since `--listen` was not given.
    pub(super) is_listen_default: bool,
}

impl GivenInvitation {
    /// Takes the invitation out of the values of `--join`, where `-` stands for standard input,
    /// or else from the environment.
    pub(super) fn take(join: &mut Vec<String>) -> Result<Option<Self>> {
        let is_invitation = |text: &mut String| text == "-" || Invitation::looks_like(text);
        let of_option = join.extract_if(.., is_invitation).last();
        let is_variable = of_option.is_none();
        let from_env = || env::var("RUMORMILL_INVITATION").ok().filter(|text| !text.is_empty());
        let text = match of_option.or_else(from_env) {
            Some(text) if text == "-" => {
                if io::stdin().is_terminal() {
                    output::note(
                        "paste the invitation; if nothing happens then, enter an empty line",
                    );
                }
                read_invitation(io::stdin().lock()).map_err(|source| CliError::Start { source })?
            }
            Some(text) => text,
            None => return Ok(None),
        };
        Ok(Some(Self { text, is_variable }))
    }

    /// Fills the state directory. A variable that is not meant for the node there does not keep it from
    /// starting.
    pub(super) async fn redeem(self, options: Options<'_>) -> Result<()> {
        let sources = options.sources;
        if self.is_variable && is_configured(sources) {
            warn!("RUMORMILL_INVITATION is ignored, since --config or --cluster is set");
            return Ok(());
        }
        let dir = state::dir(sources)?;
        match self.join(&dir, options).await {
            Ok(()) => Ok(()),
            Err(error @ (Error::Invitation(_) | Error::Setup(SetupError::Exists { .. })))
                if self.is_variable && dir.config_file().exists() =>
            {
                warn!("RUMORMILL_INVITATION is ignored: {}", with_causes(&error));
                Ok(())
            }
            Err(error @ (Error::Invitation(_) | Error::Setup(_))) if self.is_variable => {
                Err(Error::Variable(error.into()).into())
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn join(
        &self,
        dir: &StateDir,
        mut options: Options<'_>,
    ) -> std::result::Result<(), Error> {
        let invitation: Invitation = self.text.parse()?;
        if is_configured(options.sources) {
            return Err(Error::Configured { path: dir.config_file() });
        }
        dir.check_not_running(&invitation)?;
        let name = state::text(options.sources, "node.name").filter(|name| !name.is_empty());
        options.setup.name = options.setup.name.take().or_else(|| name.map(Into::into));
        options.setup.tls = Tls::of(options.sources);
        let registry = Registry::linked()?;
        if !dir.config_file().exists() {
            options.rehearse(&invitation, &registry)?;
        } else if options.is_listen_default {
            options.setup.listen.clear();
        }
        dir.join(&invitation, &options.setup, registry).await?;
        Ok(())
    }
}

impl Options<'_> {
    /// Loads the configuration that the new node will have, so that a wrong option uses up no invitation.
    /// Takes its addresses, and the options of its transports.
    fn rehearse(
        &mut self,
        invitation: &Invitation,
        registry: &Registry,
    ) -> std::result::Result<(), Error> {
        if let Some(key) = BROUGHT.into_iter().find(|key| is_set(self.sources, key)) {
            return Err(Error::Brought { key });
        }
        if is_set(self.sources, "admission.issuers") {
            warn!(
                "--issuer replaces the issuers that the invitation brings, so this node may refuse members; \
                 leave it out"
            );
        }
        let assumed = [
            ("node.cluster", Some(invitation.cluster().into())),
            ("node.preset", Some(invitation.preset().into())),
            ("listen", list(&self.setup.listen)),
            // In place of the ticket, which the node does not have yet.
            ("admission.secrets", Some(Secret::generate().reveal())),
        ];
        let mut sources = self.sources.clone();
        for (key, value) in assumed.into_iter().filter(|(key, _)| !is_set(self.sources, key)) {
            sources.flags.extend(value.map(|value| format!("{key}={value}")));
        }
        // These lists are signed by the issuer, whose place the secret has taken.
        sources.flags.retain(|flag| !flag.trim_start().starts_with(REVOCATIONS));
        sources.flags.push(format!("{REVOCATIONS}=[]"));
        let loaded = Loaded::load(&sources, &Default::default(), registry).map_err(|error| {
            let lines: Vec<_> = error.problems.iter().map(|it| self.names.describe(it)).collect();
            Error::Options { problems: lines.join("\n") }
        })?;
        loaded.settings.configure(registry)?;
        self.setup.listen = loaded.settings.listen;
        self.setup.advertise = loaded.settings.advertise;
        Ok(())
    }
}

/// Reads an invitation that may be wrapped. Its checksum shows where it ends, so the input may stay open or
/// go on. One that is cut short ends at an empty line.
fn read_invitation(input: impl BufRead) -> io::Result<String> {
    let mut text = String::new();
    for line in input.take(MAX_INPUT_BYTES).lines() {
        let line = line?;
        let line = line.trim();
        text.push_str(line);
        let may_go_on = matches!(text.parse::<Invitation>(), Err(ParseError::Checksum { .. }));
        if !text.is_empty() && (line.is_empty() || !may_go_on) {
            break;
        }
    }
    Ok(text)
}

/// The keys whose place an invitation takes.
const BROUGHT: [&str; 4] = ["admission", "admission.nodes", "node.identity", "node.ticket"];
const REVOCATIONS: &str = "admission.revocations";
const MAX_INPUT_BYTES: u64 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_that_cannot_become_an_invitation_is_not_read_further() {
        for (input, text) in [("\r\nrm1qq\r\n pp\r\n\r\nrest", "rm1qqpp"), ("hello\nrest", "hello")]
        {
            let mut input = input.as_bytes();
            assert_eq!(read_invitation(&mut input).unwrap(), text);
            assert_eq!(input, b"rest");
        }
        assert_eq!(read_invitation(io::BufReader::new(io::repeat(b'\n'))).unwrap(), "");
    }
}
