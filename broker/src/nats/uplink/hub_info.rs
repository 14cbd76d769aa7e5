//! What a hub reports in its `INFO`s.

use rumormill_transport_api::excerpt;
use serde_json::{Map, Value};

use super::{error::HubError, filter::Filter};
use crate::nats::subscriptions::subject;

/// What a hub has reported so far.
#[derive(Clone, Debug, Default)]
pub(in crate::nats) struct HubInfo {
    pub(super) version: String,
    pub(super) nonce: String,
    pub(super) max_payload: usize,
    pub(super) has_jetstream: bool,
    /// The level of the API of its JetStream, or 0, and the domain, or empty.
    pub(super) api_level: u64,
    pub(super) domain: String,
    /// Whether it has an id for this conn, and whether it answers a `CONNECT` with an `INFO`.
    has_client_id: bool,
    answers_connect: bool,
    pub(super) offers_tls: bool,
    pub(super) is_in_cluster: bool,
    /// Hosts and ports of the servers of its cluster. It has `None` if it does not advertise them.
    pub(super) urls: Option<Vec<String>>,
    /// What the broker may subscribe to, and what it may publish.
    pub(super) import: Filter,
    pub(super) export: Filter,
}

impl HubInfo {
    /// Takes over the fields that an `INFO` has. Returns `None` if it is malformed.
    pub(in crate::nats) fn merge(&mut self, json: &[u8]) -> Option<()> {
        let fields: Map<String, Value> = serde_json::from_slice(json).ok()?;
        for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            match key.as_str() {
                "version" => self.version = excerpt(value.as_str()?),
                "nonce" => self.nonce = value.as_str()?.into(),
                "max_payload" => self.max_payload = value.as_u64()?.try_into().ok()?,
                "jetstream" => self.has_jetstream = value.as_bool()?,
                "api_lvl" => self.api_level = value.as_u64()?,
                "domain" => self.domain = value.as_str()?.into(),
                "cluster" => self.is_in_cluster = !value.as_str()?.is_empty(),
                "client_id" => self.has_client_id = true,
                "info_on_connect" => self.answers_connect = value.as_bool()?,
                "tls_required" | "tls_available" => self.offers_tls |= value.as_bool()?,
                "leafnode_urls" => {
                    self.urls = Some(texts(value)?.take(MAX_URLS).map(String::from).collect());
                }
                "import" => self.import = permissions(value)?,
                "export" => self.export = permissions(value)?,
                _ => (),
            }
        }
        Some(())
    }

    /// Returns whether the first `INFO` is that of a port for leaf nodes, and not for clients or routes.
    pub(super) fn is_for_leaves(&self) -> bool {
        self.urls.is_some() || self.answers_connect && self.has_client_id
    }

    /// Returns the length of the longest message that the hub takes. Its `max_payload` is 0 if it has no limit.
    pub(super) fn payload_limit(&self) -> usize {
        if self.max_payload == 0 { usize::MAX } else { self.max_payload }
    }

    /// Lowers that limit.
    pub(super) fn limit_payload(&mut self, limit: Option<usize>) {
        if let Some(limit) = limit {
            self.max_payload = limit.min(self.payload_limit());
        }
    }

    pub(super) fn update(&mut self, json: &[u8]) -> Result<(), HubError> {
        self.merge(json).ok_or(HubError::MalformedInfo)
    }
}

/// An entry for a single queue group allows nothing, and denies its whole subject.
fn permissions(value: &Value) -> Option<Filter> {
    let list = |key| value.get(key).filter(|list| !list.is_null());
    let mut filter = Filter::default();
    if let Some(allow) = list("allow") {
        let allow = texts(allow)?.filter_map(|text| subject(text.as_bytes()));
        filter.allow = Some(allow.collect());
    }
    if let Some(deny) = list("deny") {
        let subjects = texts(deny)?.filter_map(|text| text.split_whitespace().next());
        filter.deny = subjects.filter_map(|text| subject(text.as_bytes())).collect();
    }
    Some(filter)
}

fn texts(list: &Value) -> Option<impl Iterator<Item = &str>> {
    Some(list.as_array()?.iter().filter_map(Value::as_str))
}

/// Further servers of a cluster are not dialled.
const MAX_URLS: usize = 64;
