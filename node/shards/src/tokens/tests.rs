//! The rules of the token: in members whose views differ, and whose messages are late, lost and repeated.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_testkit::quick_or_full;

use super::*;

/// Members that pass one partition around. Its value counts the handlers that have ended.
struct World {
    rng: StdRng,
    members: BTreeMap<u8, Member>,
    last_id: u8,
    messages: Vec<(u8, u8, Message)>,
    changes: u64,
}

struct Member {
    tokens: Tokens,
    /// The members that it takes for live.
    view: BTreeSet<u8>,
    value: u64,
    running: u32,
    serial: u64,
    /// The receiver of its open offer.
    receiver: Option<u8>,
    /// The number of its round, and of the members that it has asked.
    round: Option<(u64, usize)>,
}

#[derive(Clone)]
enum Message {
    Offer { serial: u64, generation: u64, value: u64 },
    Taken { serial: u64, is_taken: bool },
    Question(u64, Question),
    Answer(u64, Answer),
}

impl World {
    fn new(seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        let mut world =
            Self { rng, members: BTreeMap::new(), last_id: 0, messages: Vec::new(), changes: 0 };
        (0..3).for_each(|_| world.join());
        let all = BTreeSet::from_iter(world.members.keys().copied());
        world.members.values_mut().for_each(|member| member.view.clone_from(&all));
        world
    }

    /// The joiner knows all members, and one of them knows it.
    fn join(&mut self) {
        self.last_id += 1;
        // Later members have both smaller and larger ids.
        let own = self.last_id.wrapping_mul(37) % 127;
        let view = self.members.keys().copied().chain([own]).collect();
        self.members.values_mut().take(1).for_each(|seed| _ = seed.view.insert(own));
        let tokens = Tokens::new(id(own), 1);
        let member =
            Member { tokens, view, value: 0, running: 0, serial: 0, receiver: None, round: None };
        self.members.insert(own, member);
    }

    fn step(&mut self) {
        let live = Vec::from_iter(self.members.keys().copied());
        let own = *live.choose(&mut self.rng).unwrap();
        let other = *live.choose(&mut self.rng).unwrap();
        let is_known =
            self.members.values().all(|member| live.iter().all(|it| member.view.contains(it)));
        let running = self.members.values().filter(|it| it.tokens.phase == Phase::Running).count();
        let member = self.members.get_mut(&own).unwrap();
        match self.rng.random_range(0..100) {
            0..12 if member.tokens.access(0) == Access::Granted => {
                member.tokens.enter(0);
                member.running += 1;
            }
            12..26 if member.running > 0 => {
                member.tokens.exit(0);
                member.running -= 1;
                assert_eq!(member.value, self.changes, "a change was lost");
                member.value += 1;
                self.changes += 1;
            }
            26..34 => self.offer(own, other),
            34..42 => self.ask(own),
            42..44 => member.view.retain(|it| live.contains(it)),
            44..46 => _ = member.view.insert(other),
            46 if live.len() < 5 && other == own => self.join(),
            47 if running > 2 && other == own => member.tokens.begin_leave(),
            48..52
                if member.tokens.phase == Phase::Leaving
                    && member.tokens.count() == 0
                    && is_known
                    && live.len() > 2 =>
            {
                self.members.remove(&own);
                self.messages.retain(|(from, to, _)| ![*from, *to].contains(&own));
            }
            52.. if !self.messages.is_empty() => self.deliver(),
            _ => (),
        }
        let holders = self.members.values().filter(|member| member.tokens.held().count() == 1);
        assert!(holders.count() <= 1, "two members hold the token");
    }

    /// Offers the partition, or repeats the open offer.
    fn offer(&mut self, own: u8, other: u8) {
        let member = self.members.get_mut(&own).unwrap();
        if other != own && member.view.contains(&other) && member.tokens.freeze(0) == Freeze::Frozen
        {
            member.serial += 1;
            member.receiver = Some(other);
        }
        if let Some(to) = member.receiver.filter(|to| member.view.contains(to)) {
            let generation = member.tokens.generation(0);
            self.messages.push((
                own,
                to,
                Message::Offer { serial: member.serial, generation, value: member.value },
            ));
        }
    }

    /// Ends the round of a member, or begins its claim.
    fn ask(&mut self, own: u8) {
        let member = self.members.get_mut(&own).unwrap();
        let members = digest(&member.view);
        if let Some((_, others)) = member.round {
            let answers = member.tokens.claim.as_ref().unwrap().round.generations.len();
            if answers < others && self.rng.random_bool(0.9) {
                return;
            }
            member.round = None;
            let was_absent = member.tokens.is_absent(0) && member.receiver.is_none();
            let verdict = member.tokens.end_round(others, members);
            if verdict != Verdict::Again {
                member.value = if was_absent { 0 } else { member.value };
                member.receiver.take_if(|_| !member.tokens.slots[0].is_frozen());
                return;
            }
        } else if member.receiver.is_some_and(|to| !member.view.contains(&to)) {
            member.tokens.set_orphaned(&[0], true);
            member.tokens.begin_claim(&[0], COPIES);
        } else if member.tokens.is_absent(0) {
            member.tokens.begin_claim(&[0], Subject::Lacking);
        } else {
            return;
        }
        let question = member.tokens.begin_round(members);
        let round = self.rng.random();
        member.round = Some((round, member.view.len() - 1));
        for to in member.view.iter().filter(|to| **to != own) {
            self.messages.push((own, *to, Message::Question(round, question.clone())));
        }
    }

    fn deliver(&mut self) {
        let (from, to, message) =
            self.messages.swap_remove(self.rng.random_range(0..self.messages.len()));
        let is_of_offer = matches!(message, Message::Offer { .. } | Message::Taken { .. });
        if self.rng.random_bool(if is_of_offer { 0.4 } else { 0.02 }) {
            return;
        }
        let Some(member) = self.members.get_mut(&to) else { return };
        let reply = match message {
            Message::Offer { serial, generation, value } => {
                let (taken, is_new) = member.tokens.on_offer(
                    id(from),
                    OfferId { epoch: 1, serial },
                    &[(0, generation)],
                );
                if is_new && taken == [0] {
                    member.value = value;
                }
                Some(Message::Taken { serial, is_taken: taken == [0] })
            }
            Message::Taken { serial, is_taken } => {
                let is_awaited = member.tokens.slots[0].token == Token::Offered;
                if is_awaited && serial == member.serial {
                    member.tokens.settle(0, is_taken.then_some(id(from)));
                    member.receiver = None;
                }
                None
            }
            Message::Question(round, question) => {
                let answer = member.tokens.on_question(id(from), &question, digest(&member.view));
                answer.map(|answer| Message::Answer(round, answer))
            }
            Message::Answer(round, answer) => {
                if member.round.is_some_and(|(open, _)| open == round) {
                    member.tokens.on_answer(id(from), &answer);
                }
                None
            }
        };
        self.messages.extend(reply.map(|reply| (to, from, reply)));
    }
}

fn id(number: u8) -> NodeId {
    NodeId([number; 32])
}

fn digest(view: &BTreeSet<u8>) -> u128 {
    view.iter().map(|member| 1 << member).sum()
}

/// Returns the tokens of a member that has taken the only partition in this generation.
fn holder(own: u8, generation: u64) -> Tokens {
    let mut tokens = Tokens::new(id(own), 1);
    tokens.on_offer(id(0), OfferId { epoch: 1, serial: 1 }, &[(0, generation - 1)]);
    tokens
}

/// Runs the rounds of a claim with one other member.
fn claim(asker: &mut Tokens, other: &mut Tokens) -> Verdict {
    let subject = match asker.slots[0].token {
        Token::Absent => Subject::Lacking,
        Token::Orphaned => COPIES,
        _ => Subject::Doubted,
    };
    asker.begin_claim(&[0], subject);
    loop {
        let question = asker.begin_round(0);
        asker.on_answer(other.own, &other.on_question(asker.own, &question, 0).unwrap());
        match asker.end_round(1, 0) {
            Verdict::Again => (),
            verdict => return verdict,
        }
    }
}

#[test]
fn one_member_holds_the_token_and_no_change_is_lost() {
    let mut changes = 0;
    for seed in 0..quick_or_full(200, 1000) {
        let mut world = World::new(seed);
        let run = std::panic::AssertUnwindSafe(|| (0..5000).for_each(|_| world.step()));
        assert!(std::panic::catch_unwind(run).is_ok(), "SEED={seed}");
        changes += world.changes;
    }
    assert!(changes > 5000, "tokens are made, and handlers run: {changes}");
}

#[test]
fn of_two_copies_without_a_receiver_the_newer_one_resumes() {
    for (older_id, newer_id) in [(1, 2), (2, 1)] {
        let [mut older, mut newer] = [holder(older_id, 1), holder(newer_id, 3)];
        for tokens in [&mut older, &mut newer] {
            assert_eq!(tokens.freeze(0), Freeze::Frozen);
            tokens.set_orphaned(&[0], true);
        }
        assert_eq!(claim(&mut Tokens::new(id(0), 1), &mut older), Verdict::Undecided);
        assert_eq!(claim(&mut older, &mut newer), Verdict::Decided { found: vec![0] });
        assert_eq!(claim(&mut newer, &mut older), Verdict::Decided { found: vec![] });
        assert_eq!((older.count(), newer.access(0)), (0, Access::Granted));
    }
}

#[test]
fn a_token_that_passes_a_member_between_the_rounds_is_not_made_again() {
    let mut asker = Tokens::new(id(1), 1);
    asker.begin_claim(&[0], Subject::Lacking);
    for (generations, expected) in
        [(0, Verdict::Again), (2, Verdict::Again), (2, Verdict::Decided { found: vec![] })]
    {
        asker.begin_round(0);
        asker.on_answer(id(2), &Answer { generations, ..Answer::default() });
        assert_eq!(asker.end_round(1, 0), expected);
    }
}

#[test]
fn a_leaving_member_takes_and_makes_no_token() {
    let mut tokens = Tokens::new(id(1), 1);
    tokens.begin_leave();
    assert!(tokens.on_offer(id(2), OfferId { epoch: 1, serial: 1 }, &[(0, 1)]).0.is_empty());
    assert_eq!(claim(&mut tokens, &mut Tokens::new(id(2), 1)), Verdict::Undecided);
    assert_eq!(tokens.count(), 0);
}

#[test]
fn a_partition_is_frozen_only_after_its_handlers_and_starts_no_further_ones() {
    let mut tokens = holder(1, 1);
    tokens.enter(0);
    assert_eq!((tokens.freeze(0), tokens.access(0)), (Freeze::Closing, Access::Moving));
    assert!(tokens.exit(0));
    assert_eq!((tokens.freeze(0), tokens.access(0)), (Freeze::Frozen, Access::Moving));
    tokens.settle(0, Some(id(2)));
    assert_eq!(tokens.access(0), Access::Absent { hint: Some(id(2)) });
}

#[test]
fn a_closed_member_runs_no_handler_and_offers_nothing() {
    let mut tokens = holder(1, 1);
    tokens.close();
    assert_eq!((tokens.access(0), tokens.freeze(0)), (Access::Moving, Freeze::Unavailable));
}

#[test]
fn a_token_that_has_passed_a_member_shows_in_its_answer_and_its_late_offer_is_not_taken_again() {
    let mut tokens = Tokens::new(id(1), 1);
    let question = Question { members: 0, partitions: vec![0], copies: Vec::new() };
    let mut answers = Vec::new();
    for serial in [1, 2] {
        assert_eq!(tokens.on_offer(id(2), OfferId { epoch: 1, serial }, &[(0, 1)]).0, [0]);
        tokens.freeze(0);
        tokens.settle(0, Some(id(3)));
        answers.push(tokens.on_question(id(4), &question, 0));
    }
    assert_ne!(answers[0], answers[1]);
    assert!(tokens.on_offer(id(2), OfferId { epoch: 1, serial: 1 }, &[(0, 1)]).0.is_empty());
    assert_eq!(tokens.count(), 0);
}

#[test]
fn a_token_that_returns_before_the_answer_to_its_offer_is_refused() {
    let mut tokens = holder(1, 1);
    tokens.freeze(0);
    assert!(tokens.on_offer(id(2), OfferId { epoch: 1, serial: 1 }, &[(0, 2)]).0.is_empty());
    assert_eq!(tokens.access(0), Access::Moving);
}

#[test]
fn a_token_that_passes_the_asker_is_not_made_again() {
    let mut asker = Tokens::new(id(1), 1);
    asker.begin_claim(&[0], Subject::Lacking);
    asker.begin_round(0);
    assert_eq!(asker.end_round(0, 0), Verdict::Again);
    asker.begin_round(0);
    asker.on_offer(id(2), OfferId { epoch: 1, serial: 1 }, &[(0, 1)]);
    asker.freeze(0);
    asker.settle(0, Some(id(2)));
    assert_eq!((asker.end_round(0, 0), asker.count()), (Verdict::Decided { found: vec![] }, 0));
}

#[test]
fn a_round_counts_only_if_the_asker_has_known_the_same_members_throughout() {
    let mut asker = Tokens::new(id(1), 1);
    asker.begin_claim(&[0], Subject::Lacking);
    for (members, expected) in [(0, Verdict::Again), (1, Verdict::Undecided)] {
        asker.begin_round(0);
        assert_eq!(asker.end_round(0, members), expected);
    }
}

#[test]
fn the_copies_of_an_offer_stay_frozen_while_one_of_them_is_undecided() {
    let mut tokens = Tokens::new(id(1), 2);
    tokens.on_offer(id(0), OfferId { epoch: 1, serial: 1 }, &[(0, 1), (1, 1)]);
    assert_eq!([0, 1].map(|partition| tokens.freeze(partition)), [Freeze::Frozen; 2]);
    tokens.set_orphaned(&[0, 1], true);
    tokens.begin_claim(&[0, 1], COPIES);
    tokens.begin_round(0);
    tokens.on_answer(id(2), &Answer { pending: vec![1], ..Answer::default() });
    assert_eq!((tokens.end_round(1, 0), tokens.held().count()), (Verdict::Undecided, 0));
}

#[test]
fn a_doubted_token_is_served_only_if_no_other_member_has_one() {
    for (mut other, expected) in
        [(Tokens::new(id(2), 1), Access::Granted), (holder(2, 1), Access::Moving)]
    {
        let mut tokens = holder(1, 1);
        tokens.doubt_all();
        assert_eq!(tokens.access(0), Access::Moving);
        claim(&mut tokens, &mut other);
        assert_eq!((tokens.access(0), tokens.count()), (expected, 1));
    }
}

#[test]
fn answers_from_before_a_pause_make_no_token() {
    let mut asker = Tokens::new(id(1), 1);
    asker.begin_claim(&[0], Subject::Lacking);
    asker.begin_round(0);
    assert_eq!(asker.end_round(0, 0), Verdict::Again);
    asker.begin_round(0);
    asker.doubt_all();
    assert_eq!((asker.end_round(0, 0), asker.count()), (Verdict::Undecided, 0));
}

const COPIES: Subject = Subject::Copies { may_resume: true };
