//! `rumormill invite`: prints a line with which one machine joins the cluster.

use std::{process::ExitCode, time::Duration};

use rumormill_host::{json::Invited, tickets::Invitation};
use rumormill_transport_api::{Addr, HostPort};

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape, quantity},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this on the machine where you ran `rumormill init`. Its node has to be running, both now and when the new machine
joins. An invitation works once. Until it is used, keep it as secret as a password. `rumormill admission` lists unused
invitations, and `rumormill cancel` cancels one.

Example: rumormill invite
         rumormill node --join rm1…    # on the new machine")]
pub(crate) struct Args {
    /// For how long the invitation can be used, up to 30d
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = quantity::duration)]
    valid_for: Duration,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    output::private::restrict_to_owner()?;
    let reply =
        client.post_json(&format!("/invite?seconds={}", args.valid_for.as_secs()), "").await?;
    if args.admin.json {
        print_json(&reply)?;
    } else {
        let Invited { invitation, expires, .. } = typed(&client, &reply)?;
        output::line(escape(&invitation))?;
        let expires = escape(&expires);
        output::note(format_args!(
            "on one new machine, run `rumormill node --join` with this line, before {expires}"
        ));
        invitation.parse().iter().for_each(warn_of_loopback);
    }
    Ok(ExitCode::SUCCESS)
}

/// Warns if no other machine can use an invitation, as when the node listens only in IPv4 and has only IPv6.
fn warn_of_loopback(invitation: &Invitation) {
    let is_loopback = |addr: &Addr| matches!(HostPort::parse(addr), Ok(HostPort::Socket(socket)) if socket.ip().is_loopback());
    if invitation.preset() != "local" && invitation.addresses().iter().all(is_loopback) {
        output::note(
            "it leads only to the loopback; for other machines, let the node listen at 0.0.0.0 and [::], or \
             set advertise, and invite again",
        );
    }
}
