//! Finds the configuration of a node in its state directory, which an invitation fills first.

use std::{env, io, path::PathBuf};

use rumormill_node::{Setup, config::Sources, tickets::Invitation};
use rumormill_registry::Registry;

use super::defaults::{self, Error};
use crate::{Error as CliError, Result, service::list};

/// Takes the invitation out of the values of `--join`, where `-` stands for a line of standard input, or
/// else from the environment.
pub(super) fn take_invitation(join: &mut Vec<String>) -> Result<Option<Invitation>> {
    let is_invitation = |text: &mut String| text == "-" || Invitation::looks_like(text);
    let from_env = || env::var("RUMORMILL_INVITATION").ok().filter(|text| !text.is_empty());
    let text = match join.extract_if(.., is_invitation).last().or_else(from_env) {
        Some(text) if text == "-" => first_line().map_err(|source| CliError::Start { source })?,
        Some(text) => text,
        None => return Ok(None),
    };
    Ok(Some(text.parse().map_err(Error::from)?))
}

/// Uses an invitation, and adds the configuration in the state directory to the sources.
pub(super) async fn join(
    sources: &mut Sources,
    invitation: &Invitation,
    setup: &Setup,
) -> Result<()> {
    let dir = defaults::state_dir(flag(sources, STATE_DIR).map(PathBuf::from))?;
    if is_configured(sources) {
        return Err(Error::Configured { path: dir.config_file() }.into());
    }
    let addresses = dir.join(invitation, setup, Registry::linked()?).await.map_err(Error::from)?;
    // Those in the configuration may be of an earlier invitation.
    if flag(sources, "join").is_none() {
        sources.flags.extend(list(&addresses).map(|addresses| format!("join={addresses}")));
    }
    add_config(sources);
    Ok(())
}

/// Adds the configuration in the state directory, if there is one and the sources name no other cluster.
pub(super) fn add_config(sources: &mut Sources) {
    let named = flag(sources, STATE_DIR).map(PathBuf::from);
    let dir = defaults::state_dir(named.clone()).ok().filter(|_| !is_configured(sources));
    let Some(dir) = dir.filter(|dir| dir.config_file().exists()) else { return };
    sources.file = Some(dir.config_file());
    if named.is_none() {
        sources.flags.push(format!("{STATE_DIR}={}", dir.path().display()));
    }
}

/// Adds a cluster's name and listeners if `--discover mdns` has a secret and no file, so that machines on one
/// link need nothing else.
pub(super) fn add_mdns_defaults(sources: &mut Sources) {
    let is_set = |key, variable: &str| {
        flag(sources, key).is_some() || sources.environment.iter().any(|(name, _)| name == variable)
    };
    let has_mdns = flag(sources, "discover").is_some_and(|list| list.contains("\"mdns"));
    if !has_mdns || sources.file.is_some() || !is_set("admission.secret_file", "RUMORMILL_SECRET") {
        return;
    }
    let cluster = (!is_configured(sources)).then(|| "node.cluster=local".to_owned());
    let listen =
        defaults::listen("0.0.0.0").ok().filter(|_| !is_set("listen", "RUMORMILL__LISTEN"));
    let listen = listen.and_then(|addrs| list(&defaults::flatten(&[addrs])));
    sources.flags.extend(cluster.into_iter().chain(listen.map(|addrs| format!("listen={addrs}"))));
}

fn is_configured(sources: &Sources) -> bool {
    let has_variable =
        sources.environment.iter().any(|(name, _)| name == "RUMORMILL__NODE__CLUSTER");
    sources.file.is_some() || has_variable || flag(sources, "node.cluster").is_some()
}

fn flag<'a>(sources: &'a Sources, key: &str) -> Option<&'a str> {
    let mut pairs = sources.flags.iter().filter_map(|flag| flag.split_once('='));
    pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value)
}

fn first_line() -> io::Result<String> {
    let input = io::Read::take(io::stdin().lock(), MAX_LINE_BYTES);
    io::BufRead::lines(input).next().unwrap_or_else(|| Ok(String::new()))
}

const STATE_DIR: &str = "node.state_dir";
const MAX_LINE_BYTES: u64 = 4096;
