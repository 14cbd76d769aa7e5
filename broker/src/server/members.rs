//! The members of a subscription, which share its messages, and what is in flight to each.

use std::collections::VecDeque;

use super::identity::Identity;
use crate::{Access, ConnId};

/// The members of a subscription to a pattern or of a group. `T` is a handle of a topic, and `S` one
/// of a sink.
#[derive(Debug)]
pub(crate) struct Members<T, S> {
    members: Vec<Member<T, S>>,
    /// Topics with messages for which no member has room.
    waiting: Vec<T>,
    cursor: Cursor,
}

/// Where the search for the next member begins.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    index: usize,
    /// How often in a row the member there was chosen. It has as many turns as its weight.
    turns: usize,
}

/// How a member gets its messages.
#[derive(Clone, Debug)]
pub(crate) enum Intake<S> {
    /// Its write loop takes them from the topics. So many bytes of frames may be sent and not acked.
    Window(u32),
    /// They are put into a sink when they are published.
    Sink(S),
}

/// What members need to know of a sink.
pub(crate) trait Waiting {
    /// Returns the bytes that wait in it.
    fn waiting(&self) -> usize;

    /// Returns for how many members it stands.
    fn weight(&self) -> usize;
}

/// The member that gets the next messages of a topic.
#[derive(Debug)]
pub(crate) enum Assigned<'a, S> {
    Member(ConnId, &'a Intake<S>),
    /// No member has room. The topic waits for an ack.
    Waiting,
    /// No member wants these messages.
    Unwanted,
}

#[derive(Debug)]
struct Member<T, S> {
    conn: ConnId,
    /// What its conn has proven. It gets messages only of the topics that admit this.
    identity: Identity,
    intake: Intake<S>,
    /// Bytes of all frames that were sent, and of those that were acked.
    sent: u64,
    acked: u64,
    in_flight: VecDeque<Sent<T>>,
}

/// Frames of one topic that were sent together.
#[derive(Debug)]
struct Sent<T> {
    topic: T,
    /// The numbers of the first and the last message.
    messages: (u64, u64),
    /// [`Member::sent`] after them.
    end: u64,
}

/// What follows from an ack.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Acked<T> {
    /// Topics with the first and last number of messages that are acked now.
    pub(crate) topics: Vec<(T, (u64, u64))>,
    /// Topics that have waited for room.
    pub(crate) woken: Vec<T>,
}

impl<T: Clone + PartialEq, S: Waiting> Members<T, S> {
    pub(crate) fn new() -> Self {
        Self { members: Vec::new(), waiting: Vec::new(), cursor: Cursor::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns the number of members, where a sink counts as all that it stands for.
    pub(crate) fn weight(&self) -> usize {
        self.members.iter().map(Member::weight).sum()
    }

    pub(crate) fn conns(&self) -> impl Iterator<Item = ConnId> {
        self.members.iter().map(|member| member.conn)
    }

    /// Returns the members that a topic admits.
    pub(crate) fn admitted(&self, access: &Access) -> impl Iterator<Item = ConnId> {
        self.members.iter().filter(|it| it.identity.is_in(access)).map(|member| member.conn)
    }

    /// Returns the first of those that has a window.
    pub(crate) fn first_with_window(&self, access: &Access) -> Option<ConnId> {
        let mut with_window = self.members.iter().filter(|member| !member.is_sink());
        with_window.find(|member| member.identity.is_in(access)).map(|member| member.conn)
    }

    pub(crate) fn has_sink(&self) -> bool {
        self.members.iter().any(Member::is_sink)
    }

    pub(crate) fn has_window(&self) -> bool {
        !self.members.iter().all(Member::is_sink)
    }

    /// Adds a member. Returns the topics that have waited for one with room.
    pub(crate) fn join(&mut self, conn: ConnId, identity: Identity, intake: Intake<S>) -> Vec<T> {
        // Most subscriptions have one member, and a vector would begin with room for four.
        self.members.reserve_exact(usize::from(self.members.is_empty()));
        self.members.push(Member {
            conn,
            identity,
            intake,
            sent: 0,
            acked: 0,
            in_flight: VecDeque::new(),
        });
        std::mem::take(&mut self.waiting)
    }

    /// Removes a member. Returns the messages that it has not acked, or `None` if it was no member.
    pub(crate) fn leave(&mut self, conn: ConnId) -> Option<Vec<(T, (u64, u64))>> {
        let index = self.members.iter().position(|member| member.conn == conn)?;
        let sent = self.members.remove(index).in_flight.into_iter();
        Some(sent.map(|sent| (sent.topic, sent.messages)).collect())
    }

    /// Returns the member that gets the next messages of a topic. If none has room, the topic waits.
    pub(crate) fn assign(
        &mut self,
        topic: &T,
        access: &Access,
        wants: impl Fn(&Intake<S>) -> bool,
    ) -> Assigned<'_, S> {
        let assigned = choose(&self.members, &mut self.cursor, access, wants);
        if matches!(assigned, Assigned::Waiting) {
            self.waiting.push(topic.clone());
        }
        assigned
    }

    /// Returns the member that gets a message which cannot wait.
    pub(crate) fn choose(
        &mut self,
        access: &Access,
        wants: impl Fn(&Intake<S>) -> bool,
    ) -> Assigned<'_, S> {
        choose(&self.members, &mut self.cursor, access, wants)
    }

    /// Returns how many bytes a member may get now. `None` if it has no room, or is no member.
    pub(crate) fn room(&self, conn: ConnId) -> Option<u64> {
        self.members.iter().find(|member| member.conn == conn)?.room()
    }

    /// Notes that frames of `bytes` were sent to a member, with the messages of a topic between two
    /// numbers. Returns `false` if it is no member any more.
    pub(crate) fn on_sent(
        &mut self,
        conn: ConnId,
        topic: &T,
        messages: (u64, u64),
        bytes: usize,
    ) -> bool {
        let Some(member) = self.find(conn) else { return false };
        member.sent += bytes as u64;
        member.in_flight.push_back(Sent { topic: topic.clone(), messages, end: member.sent });
        true
    }

    /// Handles the ack of a member for the first `through` bytes that it got. `None` if it did not
    /// get as many.
    pub(crate) fn ack(&mut self, conn: ConnId, through: u64) -> Option<Acked<T>> {
        let member = self.find(conn)?;
        if member.sent < through {
            return None;
        }
        member.acked = member.acked.max(through);
        let mut topics: Vec<(T, (u64, u64))> = Vec::new();
        while member.in_flight.front().is_some_and(|sent| sent.end <= through)
            && let Some(sent) = member.in_flight.pop_front()
        {
            let (first, last) = sent.messages;
            match topics.last_mut() {
                Some((topic, (_, end))) if *topic == sent.topic && *end + 1 == first => *end = last,
                _ => topics.push((sent.topic, sent.messages)),
            }
        }
        let has_room = member.room().is_some();
        let woken = if has_room { std::mem::take(&mut self.waiting) } else { Vec::new() };
        Some(Acked { topics, woken })
    }

    fn find(&mut self, conn: ConnId) -> Option<&mut Member<T, S>> {
        self.members.iter_mut().find(|member| member.conn == conn)
    }
}

impl<T, S: Waiting> Member<T, S> {
    fn is_sink(&self) -> bool {
        matches!(self.intake, Intake::Sink(_))
    }

    fn weight(&self) -> usize {
        match &self.intake {
            Intake::Window(_) => 1,
            Intake::Sink(sink) => sink.weight(),
        }
    }

    fn unacked(&self) -> u64 {
        match &self.intake {
            Intake::Window(_) => self.sent - self.acked,
            Intake::Sink(sink) => sink.waiting() as u64,
        }
    }

    /// Returns how many bytes may be sent now. One frame may always be in flight.
    fn room(&self) -> Option<u64> {
        let Intake::Window(window) = self.intake else { return Some(u64::MAX) };
        let window = u64::from(window.clamp(1, MAX_WINDOW));
        window.checked_sub(self.unacked()).filter(|room| *room != 0)
    }
}

/// Chooses among the admitted members that want the next messages and have room the one with the least in
/// flight. A sink empties sooner than a client acks, so the two kinds are not compared, but take turns.
fn choose<'a, T, S: Waiting>(
    members: &'a [Member<T, S>],
    cursor: &mut Cursor,
    access: &Access,
    wants: impl Fn(&Intake<S>) -> bool,
) -> Assigned<'a, S> {
    let count = members.len();
    let mut is_wanted = false;
    let first = if cursor.index < count { cursor.index } else { 0 };
    let in_turn = (first..count).chain(0..first).map(|index| (index, &members[index]));
    let wanting = in_turn.filter(|(_, it)| it.identity.is_in(access) && wants(&it.intake));
    let mut free = wanting.inspect(|_| is_wanted = true).filter(|(_, it)| it.room().is_some());
    let Some((index, mut best)) = free.next() else {
        return if is_wanted || count == 0 { Assigned::Waiting } else { Assigned::Unwanted };
    };
    while count > 1
        && best.unacked() != 0
        && let Some((_, other)) = free.next()
    {
        if other.is_sink() == best.is_sink() && other.unacked() < best.unacked() {
            best = other;
        }
    }
    let turns = if index == cursor.index { cursor.turns + 1 } else { 1 };
    let has_more = count > 1 && turns < members[index].weight();
    *cursor =
        if has_more { Cursor { index, turns } } else { Cursor { index: index + 1, turns: 0 } };
    Assigned::Member(best.conn, &best.intake)
}

/// The largest window that a member gets, in bytes. It bounds the list of what is in flight.
const MAX_WINDOW: u32 = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    const A: ConnId = ConnId(1);
    const B: ConnId = ConnId(2);

    impl Waiting for usize {
        fn waiting(&self) -> usize {
            *self
        }

        fn weight(&self) -> usize {
            1
        }
    }

    #[test]
    fn a_sink_in_which_more_waits_gets_nothing() {
        let mut members = Members::new();
        members.join(A, Identity::default(), Intake::Sink(100));
        members.join(B, Identity::default(), Intake::Sink(7));
        assert_eq!([(); 3].map(|()| assign(&mut members, "t")), [Some(B); 3]);
    }

    fn assign(members: &mut Members<&'static str, usize>, topic: &'static str) -> Option<ConnId> {
        match members.assign(&topic, &Access::Anybody, |_| true) {
            Assigned::Member(conn, _) => Some(conn),
            Assigned::Waiting | Assigned::Unwanted => None,
        }
    }

    #[test]
    fn a_larger_window_or_a_sink_does_not_get_everything() {
        for other in [Intake::Window(1 << 20), Intake::Sink(0)] {
            let mut members = Members::new();
            members.join(A, Identity::default(), Intake::Window(1_000));
            members.join(B, Identity::default(), other);
            let mut counts = [0, 0];
            for round in 0..10 {
                let conn = assign(&mut members, "t").expect("room");
                assert!(members.on_sent(conn, &"t", (round, round), 10));
                counts[usize::from(conn == B)] += 1;
            }
            assert_eq!(counts, [5, 5]);
        }
    }

    #[test]
    fn messages_that_no_member_wants_do_not_wait() {
        let mut members = Members::new();
        members.join(A, Identity::default(), Intake::Sink(0));
        assert!(matches!(members.assign(&"t", &Access::Anybody, |_| false), Assigned::Unwanted));
        assert_eq!(members.join(B, Identity::default(), Intake::Sink(0)), [""; 0]);
    }

    #[test]
    fn members_get_topics_in_turn_and_a_slow_one_gets_less() {
        let mut members = Members::new();
        members.join(A, Identity::default(), Intake::Window(100));
        members.join(B, Identity::default(), Intake::Window(100));
        let mut counts = [0, 0];
        for round in 0..100_u64 {
            let Some(conn) = assign(&mut members, "t") else { panic!("no room in round {round}") };
            assert!(members.on_sent(conn, &"t", (round, round), 10));
            counts[(conn == B) as usize] += 1;
            // The other one acks nothing.
            let sent = 10 * counts[0];
            assert!(members.ack(A, sent).is_some());
        }
        assert_eq!(counts[0] + counts[1], 100);
        assert!((1..=10).contains(&counts[1]), "{counts:?}");
    }

    #[test]
    fn a_topic_waits_until_a_member_has_room() {
        let mut members = Members::new();
        assert_eq!(assign(&mut members, "t"), None);
        assert_eq!(members.join(A, Identity::default(), Intake::Window(10)), ["t"]);
        assert!(members.on_sent(A, &"t", (1, 2), 10) && members.on_sent(A, &"t", (3, 5), 20));
        assert!(members.on_sent(A, &"u", (1, 1), 10));
        assert!(members.on_sent(A, &"u", (3, 3), 10) && members.on_sent(A, &"u", (4, 4), 10));
        assert_eq!((members.room(A), assign(&mut members, "u")), (None, None));
        assert_eq!(members.ack(A, 61), None);
        let acked = Acked { topics: vec![("t", (1, 5))], woken: vec![] };
        assert_eq!(members.ack(A, 30), Some(acked));
        let acked = Acked { topics: vec![("u", (1, 1)), ("u", (3, 3))], woken: vec!["u"] };
        assert_eq!(members.ack(A, 51), Some(acked));
        assert_eq!(members.leave(A), Some(vec![("u", (4, 4))]));
        assert_eq!((members.leave(A), members.len()), (None, 0));
    }
}
