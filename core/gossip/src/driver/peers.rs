//! Keeps the peers of the endpoint in step with the members. Gossip owns what is known of a member,
//! and the endpoint may drop its copy when it needs room or does not admit the member.

use std::{collections::BTreeSet, future::pending, sync::Arc};

use rumormill_endpoint::{Endpoint, Presence};
use rumormill_transport_api::NodeId;
use tokio::task::JoinSet;
use tracing::{Instrument, warn};

use crate::{
    Config, Dissemination, MAX_RUMOR, MAX_RUMORS_MESSAGE, MemberStatus, driver::Driver, unpack,
    unpack_features,
};

/// The dials of former members that are under way. Dropping it ends them.
///
/// Most of them are gone for good. Messages that waited for such a dial would be dropped as unreachable,
/// which says that a live member cannot be reached. So the dial comes first, and the messages follow it.
#[derive(Debug, Default)]
pub(super) struct FormerMembers {
    dialling: BTreeSet<NodeId>,
    dials: JoinSet<(NodeId, bool)>,
}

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
        self.endpoint.internals().set_advertised_features(node, record.session, features);
        self.endpoint.internals().set_member(node, presence, record.session, record.ticket.clone());
        self.endpoint.internals().set_in_doubt(node, member.status() != MemberStatus::Alive);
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
        let Some(member) = member.filter(|_| !self.endpoint.internals().has_addrs(node)) else {
            return;
        };
        if self.endpoint.admits(node, &member.record().ticket).is_err() {
            return;
        }
        let addrs = member.record().addresses.iter().filter_map(|it| unpack(it).ok()).collect();
        // The error was logged when the member was learned.
        if self.endpoint.internals().set_advertised_addrs(node, addrs).is_ok() {
            self.update_peer(node);
        }
    }
}

impl FormerMembers {
    /// Starts to dial a member, unless that is under way.
    pub(super) fn dial(&mut self, endpoint: &Arc<Endpoint>, node: NodeId) {
        if self.dialling.len() < MAX_DIALS && self.dialling.insert(node) {
            let endpoint = endpoint.clone();
            let dial = async move { (node, endpoint.internals().dial_peer(node).await) };
            self.dials.spawn(dial.in_current_span());
        }
    }

    /// Whether so few dials are under way that gossip may cause one. It would do so several times a second.
    pub(super) fn has_room_for_gossip(&self) -> bool {
        self.dialling.len() < MAX_DIALS_FOR_GOSSIP
    }

    /// Waits until a dial has reached its member. Cancel-safe.
    pub(super) async fn next_reached(&mut self) -> NodeId {
        while let Some(ended) = self.dials.join_next().await {
            // An error is a panic, or the end of the runtime.
            let Ok((node, is_reached)) = ended else { continue };
            self.dialling.remove(&node);
            if is_reached {
                return node;
            }
        }
        self.dialling.clear();
        pending().await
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

/// Dials at a time. Beyond it, a member waits for its next turn.
const MAX_DIALS: usize = 16;
const MAX_DIALS_FOR_GOSSIP: usize = 2;
