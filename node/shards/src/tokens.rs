//! The rules of the tokens of one member. Pure.
//!
//! **Moving.** The holder lets the handlers of a partition end, freezes it, and offers it. It forgets its copy when the
//! receiver has taken it, so at each moment some member has the token. Each arrival raises the token's generation. A
//! repeated offer gets its first answer.
//!
//! **Making.** A member makes a token after two rounds of questions to all members in which none has it. One round is
//! no snapshot, since the token can move behind the asker. But a token that exists between the rounds has then arrived
//! at its holder after the first answer, so that member's generation differs in the second one. All have to know the
//! same members, or the token could be at one that the asker does not know. Of two that ask at once, the smaller id wins.
//!
//! **Resuming.** If the receiver of an offer is gone before its answer, it may have passed the token on. So the sender
//! resumes only after the same rounds. Of two such copies, the one with the higher generation wins.
//!
//! **Doubting.** While a member is reported failed, the others make its tokens again. So after a pause or a drop, it
//! serves a partition only once the same rounds have found no second token, or the two have met.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use rumormill_transport_api::NodeId;

/// The tokens of all partitions, as one member has them.
#[derive(Debug)]
pub(crate) struct Tokens {
    own: NodeId,
    slots: Vec<Slot>,
    claim: Option<Claim>,
    /// The last offer of each member, and the partitions that were taken of it.
    answered: BTreeMap<NodeId, (OfferId, Vec<u32>)>,
    phase: Phase,
}

/// What a member does with a call for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// It runs the handler between [`Tokens::enter`] and [`Tokens::exit`].
    Granted,
    /// It has the token, but is passing it on or doubts it.
    Moving,
    /// It lacks the token, and may have heard where that is.
    Absent { hint: Option<NodeId> },
}

/// The result of an attempt to freeze a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freeze {
    Frozen,
    /// Handlers still run, and no further ones start.
    Closing,
    /// The member lacks the token, or has offered it already.
    Unavailable,
}

/// The tokens for which a member asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// Those of the partitions that it owns and lacks.
    Lacking,
    /// Those of frozen copies whose receiver is gone. If their values may not resume, the tokens are made again.
    Copies { may_resume: bool },
    /// Those that it holds, and that other members may have made again.
    Doubted,
}

/// Orders the offers of one member, across its restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OfferId {
    pub(crate) epoch: u64,
    pub(crate) serial: u64,
}

/// Asks a member whether it has tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    /// The digest of the asker's live members with their epochs.
    pub(crate) members: u128,
    pub(crate) partitions: Vec<u32>,
    /// The generation of each, if the asker has frozen copies whose receiver is gone.
    pub(crate) copies: Vec<u64>,
}

/// What a member has of the partitions of a [`Question`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Answer {
    /// The sum of the generations that it has last had of them.
    pub(crate) generations: u64,
    pub(crate) held: Vec<u32>,
    /// Those that it is passing on, or is about to make.
    pub(crate) pending: Vec<u32>,
}

/// What follows a round of questions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Another round.
    Again,
    /// Each token was found or made. Frozen copies of those that were found are outdated.
    Decided { found: Vec<u32> },
    /// A later attempt has to decide on some tokens.
    Undecided,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    token: Token,
    generation: u64,
    hint: Option<NodeId>,
    is_doubted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Token {
    #[default]
    Absent,
    Held {
        running: u32,
    },
    Closing {
        running: u32,
    },
    Offered,
    /// It was offered to a member that is gone.
    Orphaned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    /// The member takes and makes no further tokens.
    Leaving,
    /// It runs no further handlers either.
    Stopping,
    /// Nor does it offer further tokens.
    Closed,
}

/// The rounds of questions that this member is asking.
#[derive(Debug)]
struct Claim {
    subject: Subject,
    /// The partitions that no member has had so far.
    open: BTreeSet<u32>,
    found: Vec<u32>,
    /// Whether it has given up a partition without finding its holder.
    has_yielded: bool,
    round: Round,
    last_round: Option<Round>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Round {
    members: u128,
    /// The number of partitions that were asked for. They only become fewer.
    asked: usize,
    generations: BTreeMap<NodeId, u64>,
}

/// # Handlers
impl Tokens {
    pub(crate) fn new(own: NodeId, partitions: u32) -> Self {
        let slots = vec![Slot::default(); partitions as usize];
        Self { own, slots, claim: None, answered: BTreeMap::new(), phase: Phase::Running }
    }

    pub(crate) fn access(&self, partition: u32) -> Access {
        let Slot { token, hint, is_doubted, .. } = self.slots[partition as usize];
        match token {
            Token::Held { .. } if self.phase < Phase::Stopping && !is_doubted => Access::Granted,
            Token::Absent => Access::Absent { hint },
            _ => Access::Moving,
        }
    }

    /// Keeps a partition that this member holds from being frozen, even if it is closing.
    pub(crate) fn enter(&mut self, partition: u32) {
        *self.slots[partition as usize].running() += 1;
    }

    /// Notes the end of a handler. Returns whether a hand-over or a leave may have waited for it.
    pub(crate) fn exit(&mut self, partition: u32) -> bool {
        let slot = &mut self.slots[partition as usize];
        *slot.running() -= 1;
        slot.token == Token::Closing { running: 0 } || self.phase >= Phase::Stopping
    }

    /// Whether a partition is closing, and cannot be frozen yet.
    pub(crate) fn awaits_handlers(&self, partition: u32) -> bool {
        matches!(self.slots[partition as usize].token, Token::Closing { running: 1.. })
    }

    /// Whether a partition takes calls, and has handlers.
    pub(crate) fn is_busy(&self, partition: u32) -> bool {
        matches!(self.slots[partition as usize].token, Token::Held { running: 1.. })
    }

    pub(crate) fn is_idle(&self) -> bool {
        let is_running = |slot: &Slot| {
            matches!(slot.token, Token::Held { running: 1.. } | Token::Closing { running: 1.. })
        };
        !self.slots.iter().any(is_running)
    }

    /// Returns the partitions whose tokens this member has, and has not offered.
    pub(crate) fn held(&self) -> impl Iterator<Item = u32> {
        let slots = self.slots.iter().zip(0..);
        slots.filter(|(slot, _)| slot.is_held()).map(|(_, partition)| partition)
    }

    /// The number of partitions that this member has, including those that it has offered.
    pub(crate) fn count(&self) -> usize {
        self.slots.iter().filter(|slot| slot.token != Token::Absent).count()
    }

    pub(crate) fn generation(&self, partition: u32) -> u64 {
        self.slots[partition as usize].generation
    }

    pub(crate) fn is_absent(&self, partition: u32) -> bool {
        self.slots[partition as usize].token == Token::Absent
    }

    pub(crate) fn is_held(&self, partition: u32) -> bool {
        self.slots[partition as usize].is_held()
    }

    pub(crate) fn is_doubted(&self, partition: u32) -> bool {
        self.slots[partition as usize].is_doubted
    }

    pub(crate) fn set_doubted(&mut self, partition: u32, is_doubted: bool) {
        self.slots[partition as usize].is_doubted = is_doubted;
    }

    /// Doubts all tokens, and the answers that this member has got so far.
    pub(crate) fn doubt_all(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.is_doubted = true);
        if let Some(claim) = &mut self.claim {
            claim.open.clear();
            claim.has_yielded = true;
        }
    }

    pub(crate) fn set_hint(&mut self, partition: u32, holder: NodeId) {
        self.slots[partition as usize].hint = Some(holder);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn begin_leave(&mut self) {
        if self.phase == Phase::Running {
            self.phase = Phase::Leaving;
        }
    }

    pub(crate) fn stop_handlers(&mut self) {
        self.phase = self.phase.max(Phase::Stopping);
    }

    pub(crate) fn close(&mut self) {
        self.phase = Phase::Closed;
    }

    /// Lets a closed member offer the tokens that it still has.
    pub(crate) fn resume_offers(&mut self) {
        debug_assert_eq!(self.phase, Phase::Closed);
        self.phase = Phase::Stopping;
    }
}

/// # Moving a token
impl Tokens {
    pub(crate) fn freeze(&mut self, partition: u32) -> Freeze {
        let token = &mut self.slots[partition as usize].token;
        match *token {
            _ if self.phase == Phase::Closed => Freeze::Unavailable,
            Token::Held { running: 0 } | Token::Closing { running: 0 } => {
                *token = Token::Offered;
                Freeze::Frozen
            }
            Token::Held { running } | Token::Closing { running } => {
                *token = Token::Closing { running };
                Freeze::Closing
            }
            _ => Freeze::Unavailable,
        }
    }

    /// Lets handlers start again in a partition that was closing.
    pub(crate) fn reopen(&mut self, partition: u32) {
        let token = &mut self.slots[partition as usize].token;
        if let Token::Closing { running } = *token {
            *token = Token::Held { running };
        }
    }

    /// Notes whether the receiver of frozen partitions is gone. It may return, as after a split.
    pub(crate) fn set_orphaned(&mut self, partitions: &[u32], is_orphaned: bool) {
        for partition in partitions {
            let slot = &mut self.slots[*partition as usize];
            debug_assert!(slot.is_frozen());
            slot.token = if is_orphaned { Token::Orphaned } else { Token::Offered };
        }
    }

    /// Ends the offer of a partition: a member has taken it, or it stays here.
    pub(crate) fn settle(&mut self, partition: u32, taker: Option<NodeId>) {
        let slot = &mut self.slots[partition as usize];
        debug_assert!(slot.is_frozen());
        slot.token = if taker.is_some() { Token::Absent } else { Token::Held { running: 0 } };
        slot.hint = taker;
    }

    /// Takes the offered partitions, each with its generation. Returns those that are taken, and whether that happens now. A member
    /// takes them whatever its own view says, and passes them on later.
    pub(crate) fn on_offer(
        &mut self,
        from: NodeId,
        id: OfferId,
        offered: &[(u32, u64)],
    ) -> (Vec<u32>, bool) {
        match self.answered.get(&from) {
            Some((last, taken)) if *last == id => return (taken.clone(), false),
            // The sender has gone on to another offer, so it has the answer.
            Some((last, _)) if *last > id => return (Vec::new(), false),
            _ => (),
        }
        let mut taken = Vec::new();
        for (partition, generation) in
            offered.iter().copied().filter(|_| self.phase == Phase::Running)
        {
            let slot = &mut self.slots[partition as usize];
            match slot.token {
                Token::Absent => slot.token = Token::Held { running: 0 },
                // There have been two holders, and their keys are merged.
                Token::Held { .. } | Token::Closing { .. } => (),
                // This may be the very token that was offered from here, with an answer that is still on its way.
                Token::Offered | Token::Orphaned => continue,
            }
            slot.generation = slot.generation.max(generation).saturating_add(1);
            self.claim.iter_mut().for_each(|claim| _ = claim.open.remove(&partition));
            taken.push(partition);
        }
        self.answered.insert(from, (id, taken.clone()));
        (taken, true)
    }

    /// Forgets the answers to members that are gone, once there are many. One that returns may repeat its offer.
    pub(crate) fn forget_answers(&mut self, is_live: impl Fn(NodeId) -> bool) {
        if self.answered.len() > MAX_ANSWERS {
            self.answered.retain(|member, _| is_live(*member));
        }
    }
}

/// # Making a token
impl Tokens {
    /// Begins to ask for tokens.
    pub(crate) fn begin_claim(&mut self, partitions: &[u32], subject: Subject) {
        debug_assert!(partitions.iter().all(|&partition| match subject {
            Subject::Lacking => self.is_absent(partition),
            Subject::Copies { .. } => self.slots[partition as usize].token == Token::Orphaned,
            Subject::Doubted => self.is_held(partition),
        }));
        self.claim = Some(Claim {
            subject,
            open: partitions.iter().copied().collect(),
            found: Vec::new(),
            has_yielded: false,
            round: Round::default(),
            last_round: None,
        });
    }

    /// Begins a round, and returns the question for all other members.
    pub(crate) fn begin_round(&mut self, members: u128) -> Question {
        let claim = self.claim.as_mut().expect("invariant: a round is part of a claim");
        claim.round = Round { members, asked: claim.open.len(), generations: BTreeMap::new() };
        let partitions = Vec::from_iter(claim.open.iter().copied());
        let copies = partitions.iter().filter(|_| claim.has_copies());
        let copies = copies.map(|partition| self.slots[*partition as usize].generation).collect();
        Question { members, partitions, copies }
    }

    /// Answers a question, unless the asker knows other members than this one does.
    pub(crate) fn on_question(
        &mut self,
        from: NodeId,
        question: &Question,
        members: u128,
    ) -> Option<Answer> {
        if question.members != members {
            return None;
        }
        let mut answer = Answer::default();
        for (index, &partition) in question.partitions.iter().enumerate() {
            let Slot { token, generation, .. } = self.slots[partition as usize];
            answer.generations = answer.generations.wrapping_add(generation);
            let copy = question.copies.get(index);
            let claim = self.claim.as_mut().filter(|claim| claim.open.contains(&partition));
            match (token, copy, claim) {
                (Token::Held { .. } | Token::Closing { .. }, ..) => answer.held.push(partition),
                (Token::Orphaned, Some(copy), _) => {
                    let is_newer = (generation, from) > (*copy, self.own);
                    answer.held.extend(is_newer.then_some(partition));
                }
                (Token::Absent, _, None) => (),
                (Token::Absent, _, Some(claim)) if copy.is_some() || from < self.own => {
                    claim.open.remove(&partition);
                    claim.has_yielded = true;
                }
                _ => answer.pending.push(partition),
            }
        }
        Some(answer)
    }

    pub(crate) fn on_answer(&mut self, from: NodeId, answer: &Answer) {
        let claim = self.claim.as_mut().expect("invariant: a round is part of a claim");
        claim.round.generations.insert(from, answer.generations);
        for (partitions, is_held) in [(&answer.held, true), (&answer.pending, false)] {
            for partition in partitions.iter().filter(|partition| claim.open.remove(partition)) {
                self.slots[*partition as usize].hint = Some(from);
                claim.found.extend(is_held.then_some(*partition));
                claim.has_yielded |= !is_held;
            }
        }
    }

    /// Ends a round. `others` is the number of members that were asked, and `members` the digest of the present ones.
    pub(crate) fn end_round(&mut self, others: usize, members: u128) -> Verdict {
        let mut claim = self.claim.take().expect("invariant: a round is part of a claim");
        let round = take(&mut claim.round);
        let may_make = match claim.subject {
            Subject::Lacking => self.phase == Phase::Running,
            // Copies are all resumed or forgotten at once, since their offer is repeated if its receiver returns.
            Subject::Copies { .. } => !claim.has_yielded,
            Subject::Doubted => true,
        };
        let is_complete = round.generations.len() == others && round.members == members;
        if !may_make || !(is_complete || claim.open.is_empty()) {
            return Verdict::Undecided;
        }
        if !claim.open.is_empty() && claim.last_round.as_ref() != Some(&round) {
            claim.last_round = Some(round);
            self.claim = Some(claim);
            return Verdict::Again;
        }
        for &partition in &claim.open {
            let slot = &mut self.slots[partition as usize];
            slot.is_doubted = false;
            if claim.subject != Subject::Doubted {
                slot.token = Token::Held { running: 0 };
                slot.generation = slot.generation.saturating_add(1);
            }
        }
        if claim.has_yielded {
            return Verdict::Undecided;
        }
        for partition in claim.found.iter().filter(|_| claim.has_copies()) {
            self.slots[*partition as usize].token = Token::Absent;
        }
        Verdict::Decided { found: claim.found }
    }

    /// Whether this member has a token, or is about to make one.
    pub(crate) fn is_in_use(&self) -> bool {
        self.claim.is_some() || self.count() > 0
    }
}

impl Claim {
    fn has_copies(&self) -> bool {
        matches!(self.subject, Subject::Copies { .. })
    }
}

impl Slot {
    fn running(&mut self) -> &mut u32 {
        let (Token::Held { running } | Token::Closing { running }) = &mut self.token else {
            unreachable!("invariant: a token stays while its handlers run");
        };
        running
    }

    fn is_held(&self) -> bool {
        matches!(self.token, Token::Held { .. } | Token::Closing { .. })
    }

    fn is_frozen(&self) -> bool {
        matches!(self.token, Token::Offered | Token::Orphaned)
    }
}

/// The members whose last offer is remembered even after they are gone.
const MAX_ANSWERS: usize = 1024;

#[cfg(test)]
mod tests;
