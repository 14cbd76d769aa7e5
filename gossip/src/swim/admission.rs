//! Removing the members that are not admitted any more.

use rumormill_endpoint::Denied;
use tracing::info;

use crate::{
    signed::{record::Record, signer::Signer},
    swim::{Swim, output::Event},
    time::Time,
};

impl<S: Signer> Swim<S> {
    /// Removes the members that `check` denies, with all that is kept of them. Their rumors and
    /// accusations then count as those of an unknown node, whichever member passes them on.
    ///
    /// A live member is reported as left if its ticket was revoked, and otherwise as failed. One that is
    /// gone stays listed if its ticket has only expired.
    pub(crate) fn remove_denied(
        &mut self,
        now: Time,
        check: impl Fn(&Record) -> Result<(), Denied>,
    ) {
        let denied = self.table.iter().filter_map(|member| {
            let (why, is_live) = (check(&member.record).err()?, member.standing.is_live());
            (is_live || why != Denied::Expired).then_some((member.record.node, why, is_live))
        });
        for (node, why, was_live) in denied.collect::<Vec<_>>() {
            info!(%node, "removed a member: {why}");
            self.table.remove_denied(node, now);
            if was_live {
                self.prober.remove(node);
                let failed = Event::Failed { node, by: self.node() };
                self.event(if why == Denied::Revoked { Event::Left(node) } else { failed });
            }
            self.clean_up([node]);
        }
    }
}
