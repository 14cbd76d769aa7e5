//! The ends of topics: what follows when an origin leaves, fails or starts again, this node included.
//!
//! An *inquiry* is a digest with an entry whose epoch and numbers are 0. Its receiver names all starts that
//! it knows of that origin, and returns the entry.
//!
//! | the origin | what happens |
//! |---|---|
//! | leaves | It signs an end marker, and waits until the members that confirm its leave have all messages before it |
//! | starts again | Before the first message of the new start, a node makes inquiries for up to `pull_timeout`, or a quarter of that if all earlier starts have ended and half have replied, and fetches what members have kept. A start without an end marker ends with an uncertain gap |
//! | fails and refuses dials | An uncertain gap after four times `pull_timeout`, and none when it starts again |
//! | stays failed for `kept`, or is removed | An uncertain gap, and another after late messages. If it returns, its numbers continue |
//! | continues in another epoch | It ends the former epoch with a marker, and begins the new one with a marker that names it. A member that has refused the former one reports a gap |
//! | was forgotten, and returns with a lower epoch | Batches of the former start look like those of a later one, so none is requested before its record is known. If one arrives, and no record follows within five times `pull_timeout`, the start of the live record goes on, after an uncertain gap |
//! | is named by digests and stays unknown | It has come and gone while this node was away: an uncertain gap |
//!
//! The end of a start that no member has heard publish causes no gap, unless the node has no other live member,
//! an earlier start has published, or a later one does.
//!
//! For long partitions, a node keeps the last batch of each start beyond `kept`, up to `kept_bytes` of them. When a
//! member returns, the digests for it name the starts that have published since it failed, for the time `kept`. The
//! last batch then proves to the member how many messages it has missed.

use std::time::Duration;

use rand::Rng;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        broadcaster::Broadcasting,
        topics::{Presence, Standing, marker::Marker},
        tree::wire::TreeMessage,
    },
    members::{leave::Progress, member::MemberStatus},
    message::lists::DigestEntry,
    output::Via,
    signed::{
        accusation::{ShortId, short_id},
        record::{Record, RecordState},
        signer::Signer,
    },
    time::Time,
};

/// The members that are asked what they have kept of an origin.
const MAX_INQUIRED: usize = 8;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// Has the topics follow a change of a member in the table.
    pub(crate) fn review_origin(&mut self, node: NodeId, now: Time) {
        self.tree.topics.review(node, self.standing(node), now);
    }

    /// Handles a valid record before it enters the table.
    pub(crate) fn on_origin_record(&mut self, record: &Record, now: Time) {
        self.catch_up_rumors(record, now);
        let node = record.node;
        let known = self.standing(node);
        let was_live = self.members.table.is_live(node);
        let is_same_process =
            self.members.table.get(node).map(|it| it.record.session) == Some(record.session);
        if let Some(known) = known.filter(|it| it.epoch != record.version.epoch) {
            let has_witness = self.members.table.live_count() > usize::from(was_live);
            let may_have_published = !has_witness || self.tree.topics.has_published(node);
            if was_live && !is_same_process && may_have_published {
                self.tree.topics.doubt(node, known, now);
            }
        }
        // A process that is older than the news of a join has been apart from this node.
        let started = Duration::from_millis(record.version.epoch);
        let age = Duration::from_secs(self.signer.unix_seconds(now)).saturating_sub(started);
        let may_be_old = is_same_process || age >= self.tree.topics.gap_timeout();
        if !was_live && record.state == RecordState::Alive && may_be_old {
            let away_since = self.members.table.get(node).map(|member| member.since);
            self.resume_batch_repair(now);
            self.tree.topics.catch_up(node, away_since.unwrap_or_default(), now);
        }
    }

    /// Handles that a member was declared failed. A start of which no message has arrived ends without a
    /// gap, unless its node publishes in another start, or no member is left that could know better.
    pub(crate) fn on_origin_failed(&mut self, node: NodeId, now: Time) {
        let mut doubted = Vec::new();
        if self.members.table.live_count() == 0 {
            let failed =
                self.members.table.failed().iter().filter_map(|node| self.members.table.get(*node));
            let recent = failed.filter(|it| now.since(it.since) < self.config.rumors.kept);
            doubted.extend(recent.filter(|it| it.is_announced).map(|it| it.record.node));
        } else if self.tree.topics.has_published(node) {
            doubted.push(node);
        }
        for node in doubted {
            if let Some(standing) = self.standing(node) {
                self.tree.topics.doubt(node, standing, now);
                self.review_origin(node, now);
            }
        }
    }

    /// Asks members about the origins that wait for that. `sender` has just sent a batch.
    pub(super) fn send_inquiries(&mut self, sender: Option<NodeId>, now: Time, rng: &mut dyn Rng) {
        while let Some(origin) = self.tree.topics.take_inquiry() {
            let mut members = self.members.prober.random_members(MAX_INQUIRED, origin, rng);
            members.extend(sender.filter(|node| *node != origin && !members.contains(node)));
            let inquiry = TreeMessage::Digest(vec![inquiry(short_id(origin))]);
            members.iter().for_each(|member| self.send_tree(*member, Via::Packet, &inquiry));
            // Only these are sure to reply.
            members.retain(|node| self.members.table.is_alive(*node));
            self.tree.topics.await_replies(origin, members, now);
        }
    }

    pub(super) fn reply_inquiry(&mut self, to: NodeId, by: ShortId) {
        let known = self.tree.topics.entries_of(by).take(self.max_digest_entries() - 1);
        let entries = known.chain([inquiry(by)]).collect();
        self.send_tree(to, Via::Packet, &TreeMessage::DigestReply(entries));
    }

    /// Notes what a reply says of this node's own messages, and which inquiry it ends.
    pub(super) fn note_topic_reply(&mut self, now: Time, from: NodeId, entries: &[DigestEntry]) {
        if let Some(by) = inquired(entries) {
            for (origin, _) in self.origins(by) {
                self.tree.topics.note_reply(origin, from, now);
            }
        }
        let own = (short_id(self.node()), self.tree.topics.last().0);
        if let Some(leave) = &mut self.leave
            && let Some(entry) = entries.iter().find(|entry| (entry.by, entry.epoch) == own)
        {
            leave.confirm_topics(from, entry.prefix, self.tree.topics.last().1);
        }
    }

    /// Announces the last number of a node that leaves. Returns those of `members` that have to confirm it.
    pub(crate) fn end_topics(&mut self, members: &[NodeId], now: Time) -> Vec<NodeId> {
        if self.tree.topics.last().1 == 0 {
            return Vec::new();
        }
        self.publish_marker(Marker::End, now);
        members.to_vec()
    }

    /// Asks a member how far it has come with the messages of this node, which leaves.
    pub(crate) fn ask_topic_progress(&mut self, to: NodeId, progress: Progress) {
        let (epoch, highest) = self.tree.topics.last();
        let by = short_id(self.node());
        // As a packet, the marker passes the batches that may not leave before the deadline.
        if let Some(marker) = self.tree.topics.last_batch(self.node(), epoch) {
            self.send_tree(to, Via::Packet, &TreeMessage::Batches(vec![marker.whole.clone()]));
        }
        let mut entries = vec![inquiry(by)];
        // This makes it request what it lacks, which would double what is still under way.
        if progress == Progress::Stalled {
            entries.push(DigestEntry { by, epoch, prefix: 0, highest });
        }
        self.send_tree(to, Via::Packet, &TreeMessage::Digest(entries));
    }

    /// What the table says of an origin.
    pub(super) fn standing(&self, node: NodeId) -> Option<Standing> {
        let member = self.members.table.get(node)?;
        let presence = match member.standing {
            MemberStatus::Alive | MemberStatus::Suspected => Presence::Live,
            MemberStatus::Failed => Presence::Failed { since: member.since },
            MemberStatus::Left => Presence::Left,
        };
        Some(Standing {
            epoch: member.record.version.epoch,
            presence,
            was_live: member.is_announced,
            has_restarted: member.has_restarted,
            crashed_epoch: member.crashed_epoch,
        })
    }
}

/// The origin that a digest asks about, or that its reply is about.
pub(super) fn inquired(entries: &[DigestEntry]) -> Option<ShortId> {
    entries.iter().find(|entry| **entry == inquiry(entry.by)).map(|entry| entry.by)
}

fn inquiry(by: ShortId) -> DigestEntry {
    DigestEntry { by, epoch: 0, prefix: 0, highest: 0 }
}
