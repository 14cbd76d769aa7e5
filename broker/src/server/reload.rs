//! Replaces the configuration of a running broker.

use std::{mem, sync::Arc};

use rumormill_transport_api::excerpt;

use super::{
    current_config::CurrentConfig,
    deferred::Deferred,
    inner::BrokerInner,
    patterns::update_access,
    removed_queues,
    shared_topic::{SharedTopic, TopicState},
    validate,
};
use crate::{
    Changes, Config, ConfigError, ConfigFault, Limits, TopicConfig, TopicName,
    topic::Output,
    wire::{BrokerFrame, EndReason},
};

impl BrokerInner {
    /// Applies an edit of the configuration: all of it, or nothing.
    ///
    /// # Errors
    /// If the configuration is invalid or would need a restart.
    pub(crate) fn reload(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut Config),
    ) -> Result<Changes, ConfigError> {
        // It is dropped after the guard, since it takes that lock to end the removed queues that are empty.
        let mut deferred = Deferred::new(self);
        let _guard = self.reloading.lock();
        if self.is_stopping() {
            return Err(ConfigFault::Stopped.into());
        }
        let mut config = self.config();
        edit(&mut config);
        validate(&config)?;
        let mut changes = differences(self.current_config().get(), &config)?;
        self.memory.set_limit(config.limits.memory);
        self.topic_memory.set_limit(config.limits.topic_memory());
        self.subscription_memory.set_limit(config.limits.subscription_memory());
        // From here on, new topics have the new configuration.
        let (old, new) = self.replace_config(config);
        let mut removed = Vec::new();
        let is_rename = removed_queues::adds_queue(&old, &new);
        for topic in self.topics.all() {
            let falls_to_old_entry = || removed_queues::falls_to_old_entry(&topic.name, &old, &new);
            match [&old, &new].map(|config| config.removed.contains_key(&topic.name)) {
                [false, true] => {
                    deferred.with(&topic, |state, _, out| {
                        state.is_draining = true;
                        state.keeps_name = is_rename && falls_to_old_entry();
                        state.topic.refuse_waiting_clients(out);
                    });
                    removed.push(topic.clone());
                }
                [true, false] => {
                    topic.lock().is_draining = false;
                    tracing::info!(topic = %excerpt(topic.name.as_str()), "a removed queue is back");
                }
                [true, true] => {
                    deferred.with(&topic, |state, _, _| state.keeps_name &= falls_to_old_entry());
                }
                [false, false] => (),
            }
            let has_same_groups =
                old.groups(topic.name.as_str()) == new.groups(topic.name.as_str());
            match (old.entry(&topic.name), new.entry(&topic.name)) {
                (Some((_, old)), Some((_, new))) if old.routing == new.routing => {
                    if old != new || !has_same_groups {
                        self.reconfigure(&topic, &new, &mut deferred);
                    }
                }
                _ => {
                    self.topics.remove(&topic.name);
                    changes.left.extend(self.end_topic(&topic, EndReason::Removed, &mut deferred));
                }
            }
        }
        removed_queues::log_removal(&removed);
        self.end_disallowed_patterns(&mut deferred);
        self.add_configured_topics();
        self.on_interest(None);
        Ok(changes)
    }

    /// Puts a configuration in force, with entries for the queues that it lacks. Returns the old and the new one.
    fn replace_config(&self, config: Config) -> (CurrentConfig, CurrentConfig) {
        let mut new = CurrentConfig::from(config);
        // While this is locked, no queue begins with the old configuration.
        let topics = self.topics.read();
        let mut current = self.config.write();
        let last_entry = |name: &TopicName| {
            Some((name.clone(), removed_queues::last_entry(name, &current, &new)?))
        };
        new.removed = topics.by_name.keys().filter_map(last_entry).collect();
        self.troubles.retain(&new);
        (mem::replace(&mut current, new.clone()), new)
    }

    fn reconfigure(&self, topic: &Arc<SharedTopic>, config: &TopicConfig, deferred: &mut Deferred) {
        let groups = self.current_config().groups(topic.name.as_str());
        deferred.with(topic, |state, now, out| {
            state.topic.reconfigure(now, config.clone(), out);
            state.max_message = config.max_message_size;
            state.publish = config.publish.clone();
            state.subscribe = config.subscribe.clone();
            state.groups = groups;
            state.allow_unacked = config.allow_unacked;
            state.version = state.version.wrapping_add(1);
            self.end_disallowed_subscriptions(topic, state, now, out);
        });
        let topics = self.topics.read();
        let covering: Vec<_> =
            topics.subscriptions.find(topic.name.as_str()).into_iter().cloned().collect();
        drop(topics);
        covering.iter().for_each(|subscription| update_access(subscription, topic, deferred));
    }

    /// Ends the subscriptions of clients that have lost access.
    fn end_disallowed_subscriptions(
        &self,
        topic: &Arc<SharedTopic>,
        state: &mut TopicState,
        now: tokio::time::Instant,
        out: &mut Vec<Output>,
    ) {
        for conn in self.conns.all() {
            if !conn.is_subscribed(topic) || conn.may_subscribe_to(state) {
                continue;
            }
            conn.set_subscribed(topic, false);
            let before = out.len();
            if state.topic.unsubscribe(now, conn.id, out).is_ok() {
                let ended = BrokerFrame::Ended {
                    topic: topic.name.as_str(),
                    reason: EndReason::NotAllowed,
                };
                // `unsubscribe` has sent an end that the client asked for. Replace it by one with
                // the real reason.
                let sent = out.iter_mut().skip(before).find_map(|output| match output {
                    Output::Send(id, frame) if *id == conn.id && is_ended_frame(frame) => {
                        Some(frame)
                    }
                    _ => None,
                });
                match sent {
                    Some(frame) => *frame = ended.encode(),
                    None => out.push(Output::Send(conn.id, ended.encode())),
                }
            }
        }
    }
}

fn is_ended_frame(frame: &bytes::Bytes) -> bool {
    matches!(BrokerFrame::decode(frame), Ok(BrokerFrame::Ended { .. }))
}

/// Returns the differences, or an error if a running broker cannot change one of them.
fn differences(old: &Config, new: &Config) -> Result<Changes, ConfigError> {
    let mut faults = Vec::new();
    if old.limits.publish_window != new.limits.publish_window {
        faults.push(ConfigFault::NeedsRestart { limit: "publish_window" });
    }
    let is_in = |config: &Config, name: &TopicName| config.topics.contains_key(name);
    let mut changes = Changes {
        added: new.topics.keys().filter(|name| !is_in(old, name)).cloned().collect(),
        removed: old.topics.keys().filter(|name| !is_in(new, name)).cloned().collect(),
        limits: changed_limits(&old.limits, &new.limits),
        ..Changes::default()
    };
    for (name, topic) in &old.topics {
        match new.topics.get(name) {
            Some(other) if other.routing != topic.routing => {
                faults.push(ConfigFault::RoutingChanged { topic: name.clone() });
            }
            Some(other) if other != topic => changes.changed.push(name.clone()),
            _ => (),
        }
    }
    ConfigError::unless_none(faults).map(|()| changes)
}

fn changed_limits(old: &Limits, new: &Limits) -> Vec<&'static str> {
    let changed = [
        ("max_conns", old.max_conns != new.max_conns),
        ("max_subscriptions", old.max_subscriptions != new.max_subscriptions),
        ("memory", old.memory != new.memory),
        ("idle", old.idle != new.idle),
        ("handshake", old.handshake != new.handshake),
        ("channel_capacity", old.channel_capacity != new.channel_capacity),
        ("batch_size", old.batch_size != new.batch_size),
        ("flush_interval", old.flush_interval != new.flush_interval),
    ];
    changed.into_iter().filter(|(_, is)| *is).map(|(limit, _)| limit).collect()
}
