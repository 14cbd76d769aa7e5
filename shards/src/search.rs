//! The rounds of questions by which a member finds tokens, or shows that there are none.

use std::{mem::take, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use rumormill_protocol::{CallError, ErrorKind, Protocol};
use rumormill_state::View;
use rumormill_transport_api::{NodeId, excerpt};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

use crate::{
    holder::Holder,
    shards::Value,
    tokens::{Answer, Verdict},
    wire::{decode_answer, decode_question, encode_answer, encode_question},
};

/// Why rounds have not decided on all tokens.
pub(crate) enum Undecided {
    /// Views differ, a member is silent, or a token is moving.
    ForNow,
    /// A member has refused for a reason that the operator has to fix.
    Refused(NodeId, String),
}

/// Returns the protocol that answers the questions of other members.
pub(crate) fn protocol<T: Value>(holder: &Arc<Holder<T>>) -> Protocol {
    let handler =
        async |holder: Arc<Holder<T>>, caller: rumormill_protocol::Caller, question: Bytes| {
            answer(&holder, caller.node(), &question).map(|answer| encode_answer(&answer).into())
        };
    Protocol::bytes(&protocol_name(&holder.name), holder.clone(), handler)
}

/// Asks for the partitions that this member owns and lacks, each time `lacks` is notified. Never returns.
pub(crate) async fn find_lacking<T: Value>(holder: &Holder<T>) {
    let mut has_warned = false;
    loop {
        holder.lacks.notified().await;
        let mut delay = MIN_DELAY;
        while let Err(undecided) = ask(holder, None).await {
            if let Undecided::Refused(member, reason) = undecided
                && !std::mem::replace(&mut has_warned, true)
            {
                warn!(placement = &*holder.name, %member, "this node cannot hold keys: {reason}");
            }
            sleep_until(Instant::now() + delay).await;
            delay = (2 * delay).min(MAX_DELAY);
        }
        // Many calls can miss the same partitions while those move.
        sleep_until(Instant::now() + MIN_INTERVAL).await;
    }
}

/// Asks all members for the tokens of these frozen `copies`, or else of the partitions that this member owns and lacks.
/// Makes those that do not exist, and forgets the copies of those that do.
pub(crate) async fn ask<T: Value>(
    holder: &Holder<T>,
    copies: Option<&[u32]>,
) -> Result<(), Undecided> {
    let _asking = holder.asking.lock().await;
    // There are owners only once the node is synced, and while it is admitted and reaches `min_members`.
    let owners = holder.owners.current();
    {
        let tokens = &mut holder.table.lock().tokens;
        let lacking = || owners.my_partitions().filter(|it| tokens.is_absent(*it)).collect();
        let partitions: Vec<u32> = copies.map_or_else(lacking, Vec::from);
        if partitions.is_empty() {
            return Ok(());
        } else if owners.members().len() == 0 {
            return Err(Undecided::ForNow);
        }
        tokens.begin_claim(&partitions, copies.is_some());
    }
    let mut undecided = Undecided::ForNow;
    loop {
        let others = round(holder, &mut undecided).await;
        let members = digest(&holder.state.view());
        let mut table = holder.table.lock();
        let verdict = table.tokens.end_round(others, members);
        debug!(
            placement = &*holder.name,
            others,
            is_decided = matches!(verdict, Verdict::Decided { .. }),
            "asked the members for tokens"
        );
        holder.changed.notify_waiters();
        match verdict {
            Verdict::Again => (),
            Verdict::Undecided => return Err(undecided),
            Verdict::Decided { found } => {
                let outdated = found.into_iter().filter(|_| copies.is_some());
                let outdated: Vec<_> =
                    outdated.map(|it| take(&mut table.keys[it as usize])).collect();
                // The program's values are dropped without the lock.
                drop(table);
                drop(outdated);
                return Ok(());
            }
        }
    }
}

/// Asks each other member once, and returns their number.
///
/// Members without the tag are asked, too, since their tag may still be on its way.
async fn round<T: Value>(holder: &Holder<T>, undecided: &mut Undecided) -> usize {
    let view = holder.state.view();
    let others: Vec<_> = view.ids().filter(|member| *member != holder.own).collect();
    let question = holder.table.lock().tokens.begin_round(digest(&view));
    let question = encode_question(holder.partitions, &question);
    let mut replies =
        holder.protocols.query_bytes(others.clone(), &protocol_name(&holder.name), question);
    while let Some((member, reply)) = replies.next().await {
        let answer = match reply {
            Ok(answer) => decode_answer(&answer),
            Err(CallError::Failed(reason)) if !reason.is_empty() => {
                *undecided = Undecided::Refused(
                    member,
                    excerpt(&String::from_utf8_lossy(&reason)).to_string(),
                );
                None
            }
            // It has never had these shards. Any other error says nothing.
            Err(error) => (error.kind() == Some(ErrorKind::UnknownProtocol)).then(Answer::default),
        };
        if let Some(answer) = answer {
            holder.table.lock().tokens.on_answer(member, &answer);
        }
    }
    others.len()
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

fn protocol_name(placement: &str) -> String {
    format!("rumormill/tokens/1/{placement}")
}

/// The waits between attempts that decide nothing. They double.
const MIN_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(1);
/// The time from one decision to the next questions.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
