//! Keeps the peers of the endpoint in step with the members. Gossip owns what is known of a member,
//! and the endpoint may drop its copy when it needs room or does not admit the member.

use rumormill_endpoint::{Endpoint, Presence};
use rumormill_transport_api::NodeId;
use tracing::warn;

use crate::{
    Config, Dissemination, MAX_RUMOR, MAX_RUMORS_MESSAGE, MemberStatus, driver::Driver, unpack,
    unpack_features,
};

impl Driver {
    /// Tells the endpoint the status, the session, the features and the ticket of a member.
    pub(super) fn update_peer(&self, node: NodeId) {
        let Some(member) = self.swim.member(node) else { return };
        let presence = match member.status() {
            MemberStatus::Alive | MemberStatus::Suspected => Presence::Live,
            MemberStatus::Failed => Presence::Failed,
            MemberStatus::Left => Presence::Left,
        };
        let record = member.record();
        let features = unpack_features(&record.addresses);
        self.endpoint.set_advertised_features(node, record.session, features);
        self.endpoint.set_member(node, presence, record.session, record.ticket.clone());
    }

    /// Adds the live members again that the endpoint has removed, and admits now.
    pub(super) fn restore_live_peers(&self) {
        let live = self.swim.members().filter(|member| member.status().is_live());
        live.for_each(|member| self.restore_peer(member.record().node));
    }

    /// Adds a member to the endpoint again if that has removed it, unless it has left or is not
    /// admitted.
    pub(super) fn restore_peer(&self, node: NodeId) {
        let member = self.swim.member(node).filter(|it| it.status() != MemberStatus::Left);
        let Some(member) = member.filter(|_| !self.endpoint.has_addrs(node)) else { return };
        if self.endpoint.admits(node, &member.record().ticket).is_err() {
            return;
        }
        let addrs = member.record().addresses.iter().filter_map(|it| unpack(it).ok()).collect();
        // The error was logged when the member was learned.
        if self.endpoint.set_advertised_addrs(node, addrs).is_ok() {
            self.update_peer(node);
        }
    }
}

/// Limits the config to what the endpoint can do. A rumor longer than its messages would reach no
/// member.
pub(super) fn clamp_config(config: Config, endpoint: &Endpoint) -> Config {
    let members_max = members_max(&config, endpoint.max_peers());
    let longest = endpoint.max_message().saturating_sub(MAX_RUMORS_MESSAGE - MAX_RUMOR);
    let rumors = Dissemination { longest: config.rumors.longest.min(longest), ..config.rumors };
    Config { members_max, rumors, ..config }
}

/// Returns how many members can be known: one beyond the endpoint's maximum of peers could not be
/// probed. The default follows that maximum, and any other value that exceeds it is logged.
fn members_max(config: &Config, max_peers: usize) -> usize {
    let members_max = config.members_max;
    if members_max > max_peers && members_max != Config::lan().members_max {
        warn!(members_max, max_peers, "members_max is limited to max_peers; raise that, too");
    }
    members_max.min(max_peers)
}
