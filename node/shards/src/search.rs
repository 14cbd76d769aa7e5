//! The rounds of questions by which a member finds tokens, or shows that there are none.

use std::{collections::BTreeSet, mem::replace, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use rumormill_endpoint::Retry;
use rumormill_protocol::{CallError, ErrorKind, Protocol};
use rumormill_state::{Readiness, View};
use rumormill_transport_api::{NodeId, excerpt};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use crate::{
    history::History,
    holder::{Holder, tag},
    shards::Value,
    tokens::{Answer, Subject, Verdict},
    waits::{LATE_TIMEOUT, doubling, retry_at, sleep_until_some},
    wire::{decode_answer, decode_question, encode_answer, encode_question},
};

/// The attempts to decide on some tokens.
pub(crate) struct Search<'a, T> {
    holder: &'a Holder<T>,
    subject: Subject,
    /// Since when members have kept it from a decision.
    blocked_since: Option<Instant>,
    /// Until when it waits for silent members that do not announce the shards.
    tags_due: Option<Instant>,
    /// The members without whose answer the last round has gone on.
    skipped: usize,
    has_warned: bool,
}

/// Returns the protocol that answers the questions of other members.
pub(crate) fn protocol<T: Value>(holder: &Arc<Holder<T>>) -> Protocol {
    let handler =
        async |holder: Arc<Holder<T>>, caller: rumormill_protocol::Caller, question: Bytes| {
            answer(&holder, caller.node(), &question).map(|answer| encode_answer(&answer).into())
        };
    Protocol::bytes(&protocol_name(&holder.name), holder.clone(), handler)
}

/// Asks for the tokens that this member lacks, or doubts, each time `wanted` is notified. Never returns.
pub(crate) async fn run<T: Value>(holder: &Holder<T>, subject: Subject, wanted: &Notify) {
    loop {
        wanted.notified().await;
        let mut search = Search::new(holder, subject);
        for failures in 1.. {
            let is_decided = search.ask(&[]).await;
            if subject == Subject::Lacking {
                holder.table.lock().has_searched |= is_decided || search.has_warned;
            }
            if is_decided {
                break;
            }
            sleep_until(retry_at(RETRY, failures)).await;
        }
        // Many calls can miss the same partitions while those move.
        sleep_until(Instant::now() + MIN_INTERVAL).await;
    }
}

impl<'a, T: Value> Search<'a, T> {
    pub(crate) fn new(holder: &'a Holder<T>, subject: Subject) -> Self {
        Self { holder, subject, blocked_since: None, tags_due: None, skipped: 0, has_warned: false }
    }

    /// Asks all members for the tokens of its subject; `copies` are the frozen partitions, if it is those. Makes the
    /// tokens that do not exist, and forgets the copies of those that do. Returns whether all are decided.
    pub(crate) async fn ask(&mut self, copies: &[u32]) -> bool {
        let Self { holder, subject, .. } = *self;
        let _asking = holder.asking.lock().await;
        // There are owners only once the node is synced, and while it is admitted and reaches `min_members`.
        let owners = holder.owners.current();
        let is_draining = holder.state.local().readiness() == Readiness::Draining;
        let partitions: Vec<u32> = {
            let tokens = &mut holder.table.lock().tokens;
            let partitions: Vec<u32> = match subject {
                // It would load keys that a member which has just left may still be giving to its program.
                Subject::Lacking if is_draining => Vec::new(),
                Subject::Lacking => {
                    owners.my_partitions().filter(|it| tokens.is_absent(*it)).collect()
                }
                Subject::Doubted => tokens.held().filter(|it| tokens.is_doubted(*it)).collect(),
                Subject::Copies { .. } => copies.into(),
            };
            if partitions.is_empty() || owners.members().len() == 0 {
                return partitions.is_empty();
            }
            tokens.begin_claim(&partitions, subject);
            partitions
        };
        loop {
            let others = self.round().await;
            match self.end_round(&partitions, others) {
                Verdict::Again => (),
                // The copies of a doubted token have to meet before either is served.
                Verdict::Decided { found } => {
                    return subject != Subject::Doubted || found.is_empty();
                }
                Verdict::Undecided => return false,
            }
        }
    }

    /// Applies the verdict on a round to the keys.
    fn end_round(&self, partitions: &[u32], others: usize) -> Verdict {
        let Self { holder, subject, .. } = *self;
        let view = holder.state.view();
        let members = digest(&view);
        // Declared before the lock, so that the program's values are dropped without it.
        let mut outdated = Vec::new();
        let mut table = holder.table_at(Instant::now());
        let missing = Vec::from_iter(partitions.iter().filter(|it| !table.tokens.is_held(**it)));
        let verdict = table.tokens.end_round(others, members);
        debug!(
            placement = &*holder.name,
            ?subject,
            others,
            ?verdict,
            "asked the members for tokens"
        );
        let side = table.absences.compare_sides(view.len(), self.skipped);
        for &partition in missing {
            let is_made = table.tokens.is_held(partition);
            if is_made && subject == (Subject::Copies { may_resume: true }) {
                table.outdate(partition);
            } else if is_made || table.tokens.is_absent(partition) {
                outdated.push(table.clear(partition));
                let history = &mut table.partitions[partition as usize].history;
                if is_made && side.is_lt() {
                    *history = History::default();
                } else if is_made {
                    history.restart(holder.now_ms());
                    history.is_tied = side.is_eq();
                    history.side = view.len().saturating_sub(self.skipped) as u32;
                }
            }
        }
        holder.changed.notify_waiters();
        verdict
    }

    /// Asks each other member once, and returns the number of those whose answer counts.
    ///
    /// Members without the tag are asked, too, since their tag may still be on its way. But they block no token for
    /// longer than that can take.
    async fn round(&mut self) -> usize {
        let holder = self.holder;
        let view = holder.state.view();
        let tag = tag(&holder.name);
        let mut silent = BTreeSet::from_iter(view.ids().filter(|member| *member != holder.own));
        let mut others = silent.len();
        let question = holder.table.lock().tokens.begin_round(digest(&view));
        let question = encode_question(holder.partitions, &question);
        let mut replies =
            holder.protocols.query_bytes(silent.clone(), &protocol_name(&holder.name), question);
        let has_holder = |members: &BTreeSet<NodeId>| {
            let view = holder.state.view();
            members.iter().any(|it| view.get(*it).is_some_and(|it| it.tag(&tag).is_some()))
        };
        let began = Instant::now();
        let mut blocker = None;
        loop {
            // The time runs only once the holders have answered, which shows that this node is not the one cut off.
            let limit = (!has_holder(&silent))
                .then(|| *self.tags_due.get_or_insert_with(|| Instant::now() + LATE_TIMEOUT));
            let reply = tokio::select! {
                biased;
                reply = replies.next() => reply,
                () = sleep_until_some(limit) => None,
            };
            let Some((member, reply)) = reply else { break };
            match reply.as_deref().map(decode_answer) {
                Ok(Some(answer)) => {
                    if self.subject == Subject::Doubted && !answer.held.is_empty() {
                        blocker =
                            Some((member, "it has a second copy of them, which has not moved"));
                    }
                    holder.table.lock().tokens.on_answer(member, &answer);
                }
                // It has never had these shards.
                Err(error) if error.kind() == Some(ErrorKind::UnknownProtocol) => others -= 1,
                Err(CallError::Failed(reason)) if !reason.is_empty() => {
                    self.warn(member, &excerpt(&String::from_utf8_lossy(reason)));
                }
                Err(CallError::Other(error)) if error.kind() != ErrorKind::Denied => continue,
                _ => blocker = Some((member, "it knows other members than this node does")),
            }
            silent.remove(&member);
        }
        if silent.is_empty() || has_holder(&silent) {
            self.tags_due = None;
        }
        self.skipped = 0;
        if self.tags_due.is_some_and(|due| due <= Instant::now()) {
            debug!(
                placement = &*holder.name,
                ?silent,
                "goes on without members that hold no shards"
            );
            self.skipped = silent.len();
            others -= silent.len();
            silent.clear();
        }
        let blocker = silent.first().map(|member| (*member, "it does not answer")).or(blocker);
        self.blocked_since = blocker.map(|_| self.blocked_since.unwrap_or(began));
        if let Some((member, reason)) = blocker
            && self.blocked_since.is_some_and(|since| since.elapsed() >= MAX_QUIET_BLOCK)
        {
            self.warn(member, reason);
        }
        others
    }

    fn warn(&mut self, member: NodeId, reason: &str) {
        if !replace(&mut self.has_warned, true) {
            let view = self.holder.state.view();
            let name = view.get(member).map(|member| member.name());
            warn!(placement = &*self.holder.name, %member, name, "a member keeps this node from serving keys: {reason}");
        }
    }
}

/// The error is empty if the asker should just try again.
fn answer<T>(holder: &Holder<T>, from: NodeId, question: &[u8]) -> Result<Answer, Bytes> {
    let (partitions, question) = decode_question(question).ok_or_else(Bytes::new)?;
    // With the lock, no token can move on to a member that this view lacks.
    let tokens = &mut holder.table.lock().tokens;
    let members = digest(&holder.state.view());
    if partitions == holder.partitions {
        tokens.on_question(from, &question, members).ok_or_else(Bytes::new)
    } else if tokens.is_in_use() {
        Err(format!("it has {partitions} partitions, and that member {}", holder.partitions).into())
    } else {
        Ok(Answer::default())
    }
}

fn digest(view: &View) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for member in view {
        hasher.update(&member.id().0).update(&member.epoch().to_be_bytes());
    }
    hasher.finalize().as_bytes().as_slice().get_u128()
}

pub(crate) fn protocol_name(placement: &str) -> String {
    format!("rumormill/tokens/1/{placement}")
}

/// The waits between attempts that decide nothing.
const RETRY: Retry = doubling(Duration::from_millis(20), Duration::from_secs(1));
/// The time from one decision to the next questions.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// How long a member may block tokens before a warning names it. Calls for their keys begin to fail then.
const MAX_QUIET_BLOCK: Duration = Duration::from_secs(10);
