//! The owners of keys: the route that shows them, and those that calls go to.

use std::collections::VecDeque;

use rumormill_primitives::sync::Mutex;
use rumormill_state::{ClusterState, Member, Owners, Placement, View};
use rumormill_transport_api::NodeId;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::{
        query::Query,
        synced_members::{SYNC_TIMEOUT, SyncedMembers, check_admitted, check_has_cluster, within},
    },
    json,
};

/// A key with its placement, as a request names them.
pub(super) struct Key {
    pub(super) key: String,
    name: String,
    /// `None` if the request has no rules. Those of the program then apply, if it follows the placement.
    rules: Option<Placement>,
}

/// The placements of the last calls, the latest first. A new one has to compute all its partitions, and knows
/// nothing of the members that fail calls.
#[derive(Default)]
pub(in crate::admin_api) struct RecentOwners(Mutex<VecDeque<(Placement, Owners)>>);

pub(super) async fn owners(mut request: Request<'_>) -> Reply {
    let key = Key::read(&mut request.query)?;
    let node = request.node()?;
    check_admitted(&node)?;
    check_has_cluster(&node).await?;
    let state = node.state();
    let view = within(&node, SYNC_TIMEOUT, SyncedMembers::of(&node).view()).await?;
    let followed = state.internals().followed_ownership(&key.name).filter(|_| key.rules.is_none());
    let (partition, owners) = match &followed {
        Some(ownership) => (ownership.partition(&key.key), ownership.owners(&key.key).to_vec()),
        None => state.internals().locate(&key.placement(state), key.key.as_bytes()),
    };
    let owners = owners.into_iter().map(|owner| named(owner, &view)).collect();
    Ok(json_response(&json::KeyOwners { followed: followed.is_some(), partition, owners }))
}

impl Key {
    /// Reads the last parameters of a query: any that remain are taken for rules.
    pub(super) fn read(query: &mut Query<'_>) -> Result<Self, HttpError> {
        let name = query.required("placement")?;
        let key = query.required("key")?;
        let rules = (!query.is_empty()).then(|| rules(&name, query)).transpose()?;
        Ok(Self { key, name, rules })
    }

    pub(super) fn placement(&self, state: &ClusterState) -> Placement {
        let known = self.rules.clone().or_else(|| state.internals().followed_placement(&self.name));
        known.unwrap_or_else(|| Placement::new(&self.name))
    }
}

impl RecentOwners {
    pub(super) fn get(&self, state: &ClusterState, placement: Placement) -> Owners {
        let mut recent = self.0.lock();
        let index = recent.iter().position(|(known, _)| *known == placement);
        let owners = match index.and_then(|index| recent.remove(index)) {
            Some((_, owners)) => owners,
            None => state.internals().unlisted_owners(placement.clone()),
        };
        recent.push_front((placement, owners.clone()));
        recent.truncate(MAX_RECENT);
        owners
    }
}

/// Reads the rules of a placement. Each parameter is named after its step.
fn rules(name: &str, query: &mut Query<'_>) -> Result<Placement, HttpError> {
    let mut placement = Placement::new(name);
    if let Some(selector) = query.selector()? {
        placement = placement.among(selector);
    }
    if let Some(partitions) = query.optional_number("partitions")? {
        placement = placement.partitions(u32::try_from(partitions).unwrap_or(u32::MAX));
    }
    if let Some(replicas) = query.optional_number("replicas")? {
        placement = placement.replicas(replicas);
    }
    if let Some(members) = query.optional_number("min_members")? {
        placement = placement.min_members(members);
    }
    if let Some(tag) = query.optional("spread_by") {
        placement = placement.spread_by(&tag);
    }
    if let Some(tag) = query.optional("weight_by") {
        placement = placement.weight_by(&tag);
    }
    if query.boolean("by_name")? {
        placement = placement.by_name();
    }
    if query.boolean("one_per_name")? {
        placement = placement.one_per_name();
    }
    if query.boolean("fall_back_to_degraded")? {
        placement = placement.fall_back_to_degraded();
    }
    Ok(placement)
}

fn named(node: NodeId, view: &View) -> json::NamedNode {
    let name = view.get(node).map(Member::name).unwrap_or_default();
    json::NamedNode { node: node.to_string(), name: name.into() }
}

/// The placements that are followed for clients. Beyond it, the one that was used longest ago is dropped.
const MAX_RECENT: usize = 32;
