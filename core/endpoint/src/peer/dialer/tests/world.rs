//! A dialer with drivers that do what the connector does, over a network that is only a state.
//!
//! A job is polled only when its task would run: at its deadline, at the end of its dial, and after [`World::wake_jobs`].
//! The calls of that are those of `Peer::wake_jobs`.

use std::{io, sync::Arc, time::Duration};

use rand::{SeedableRng, rngs::StdRng, seq::IteratorRandom};
use rumormill_pool::internal::{DialRetries, FailedDial, LocalFaults};
use rumormill_transport_api::{Addr, Caps, Delivery, Error, Info, NodeId};
use tokio::time::Instant;

use crate::{
    frame::Lane,
    link::{Link, Scope},
    peer::{
        conns::{ConnRole, PeerConns},
        dialer::{Action, DialEvent, DialReason, Dialer, Facts, Input, JobId},
        route::{Route, Routes, health::Failure},
    },
};

/// One peer of an endpoint. After each call, all its jobs wait.
pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: StdRng,
    pub(super) network: Network,
    pub(super) is_channel: bool,
    /// Whether the limit of conns leaves room for another one.
    pub(super) has_room: bool,
    /// All actions so far, except for waits.
    pub(super) actions: Vec<Action>,
    pub(super) max_dials_of_a_role: usize,
    dialer: Dialer,
    drivers: Vec<Driver>,
    routes: Routes,
    conns: PeerConns,
    shared_retries: DialRetries,
    local_faults: LocalFaults,
    /// The lanes with messages that no conn has taken.
    queued: Vec<Lane>,
    port: u16,
    is_closed: bool,
}

/// What a dial meets if it begins now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    Up,
    Silent,
    Refusing,
    /// This host reports at once that it cannot send.
    NoRoute,
}

struct Driver {
    job: JobId,
    /// Whether its task runs, or is about to.
    is_awake: bool,
    deadline: Option<Instant>,
    dial: Option<Dial>,
}

struct Dial {
    addr: Option<Addr>,
    network: Network,
    began: Instant,
    ends: Instant,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = Self {
            now: Instant::now(),
            rng: StdRng::seed_from_u64(seed),
            network: Network::Up,
            is_channel: false,
            has_room: true,
            actions: Vec::new(),
            max_dials_of_a_role: 0,
            dialer: Dialer::default(),
            drivers: Vec::new(),
            routes: Routes::default(),
            conns: PeerConns::default(),
            shared_retries: DialRetries::default(),
            local_faults: LocalFaults::of_endpoint(),
            queued: Vec::new(),
            port: 0,
            is_closed: false,
        };
        world.move_peer(&["tcp"]);
        world
    }

    pub(super) fn queue(&mut self, lane: Lane) {
        if !self.queued.contains(&lane) {
            self.queued.push(lane);
            self.dial_for(lane);
        }
        self.settle();
    }

    pub(super) fn request(&mut self, role: ConnRole, reason: DialReason) {
        self.add_job(role, reason);
        self.settle();
    }

    /// Gives the peer new addresses with these schemes.
    pub(super) fn move_peer(&mut self, schemes: &[&str]) {
        self.port += 1;
        let route = |scheme: &&str| {
            let addr = Addr::new(scheme, &format!("192.0.2.1:{}", self.port)).unwrap();
            Route::new(addr.clone(), Ok(caps_of(&addr)))
        };
        self.routes = self.routes.replaced_by(schemes.iter().map(route).collect());
        self.conns.clear_substituted();
        self.notify(DialEvent::RoutesChanged);
        self.wake_jobs();
        self.dial_for_all();
        self.settle();
    }

    pub(super) fn close_conns(&mut self) {
        let links: Vec<_> = self.conns.links().cloned().collect();
        links.iter().for_each(|link| self.withdraw(link));
        self.settle();
    }

    pub(super) fn close_conn(&mut self, role: ConnRole) {
        if let Some(link) = self.conns.link(role).cloned() {
            self.withdraw(&link);
        }
        self.settle();
    }

    /// Adds a conn that the peer has dialled.
    pub(super) fn accept_conn(&mut self, role: ConnRole) {
        let scheme = if role == ConnRole::Packets { "udp" } else { "tcp" };
        self.offer(role, &Addr::new(scheme, "192.0.2.1:65535").unwrap());
        self.settle();
    }

    /// Reports an event for which no job is woken.
    pub(super) fn report(&mut self, event: DialEvent) {
        self.notify(event);
        self.settle();
    }

    pub(super) fn remove_peer(&mut self) {
        self.notify(DialEvent::Removed);
        self.wake_jobs();
        self.settle();
    }

    pub(super) fn close_endpoint(&mut self) {
        self.is_closed = true;
        let last: Vec<_> = self.jobs().filter(|job| job.reason == DialReason::NoConn).collect();
        last.into_iter().for_each(|job| self.notify(DialEvent::Closing(job)));
        self.wake_jobs();
        self.settle();
    }

    /// Lets time pass.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.next_wake().filter(|next| *next <= end) {
            assert!(next > self.now, "a job waits for the past");
            self.now = next;
            self.settle();
        }
        self.now = end;
    }

    pub(super) fn is_waiting(&self, lane: Lane) -> bool {
        self.queued.contains(&lane)
    }

    /// Whether a job for messages has a deadline, or a dial of its role runs.
    pub(super) fn will_go_on(&self) -> bool {
        let mut waiting = self.drivers.iter().filter(|driver| driver.job.reason.is_for_messages());
        waiting.any(|driver| driver.deadline.is_some() || self.dials_of(driver.job.role) > 0)
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = JobId> {
        self.drivers.iter().map(|driver| driver.job)
    }

    pub(super) fn count(&self, is_counted: impl Fn(Action) -> bool) -> usize {
        self.actions.iter().filter(|action| is_counted(**action)).count()
    }

    fn next_wake(&self) -> Option<Instant> {
        let wakes = |driver: &Driver| [driver.deadline, driver.dial.as_ref().map(|dial| dial.ends)];
        self.drivers.iter().flat_map(wakes).flatten().min()
    }

    fn dials_of(&self, role: ConnRole) -> usize {
        self.drivers
            .iter()
            .filter(|driver| driver.job.role == role && driver.dial.is_some())
            .count()
    }

    fn notify(&mut self, event: DialEvent) {
        self.dialer.handle(event, self.now);
    }

    fn wake_jobs(&mut self) {
        self.drivers.iter_mut().for_each(|driver| driver.is_awake = true);
    }

    fn add_job(&mut self, role: ConnRole, reason: DialReason) {
        let job = JobId { role, reason };
        if !self.is_closed && self.dialer.request(job, self.now) {
            self.drivers.push(Driver { job, is_awake: true, deadline: None, dial: None });
        }
    }

    fn dial_for(&mut self, lane: Lane) {
        if let Some(role) = self.conns.role_to_dial(lane) {
            self.add_job(role, DialReason::NoConn);
        }
    }

    fn dial_for_all(&mut self) {
        self.queued.clone().into_iter().for_each(|lane| self.dial_for(lane));
    }

    /// Runs the drivers until all of them wait.
    fn settle(&mut self) {
        for _ in 0..MAX_STEPS {
            self.queued.retain(|lane| !self.conns.carries(*lane));
            // Tasks run in any order. In a fixed one, an earlier wake-up could always hide a lost one.
            let due = (0..self.drivers.len()).filter(|index| self.drivers[*index].is_due(self.now));
            let Some(index) = due.choose(&mut self.rng) else {
                return self.assert_no_lost_wake_up();
            };
            self.drivers[index].is_awake = true;
            if !self.end_dial(index) {
                self.step(index);
            }
        }
        panic!("the jobs never wait: {:?}", self.dialer);
    }

    /// Checks that no job would do anything else if it were woken now.
    fn assert_no_lost_wake_up(&mut self) {
        for index in 0..self.drivers.len() {
            let Driver { job, deadline, .. } = self.drivers[index];
            assert!(!self.dialer.is_cancelled(job.role), "a cancelled dial goes on beside {job:?}");
            assert_eq!(self.poll(job), Action::Wait(deadline), "{job:?} was not woken");
        }
    }

    fn poll(&mut self, job: JobId) -> Action {
        let facts = self.facts(job.role);
        let Self { routes, conns, now, rng, shared_retries, .. } = self;
        let mut input = Input { facts: &facts, routes, conns, now: *now, rng, shared_retries };
        self.dialer.poll(job, &mut input)
    }

    /// Takes the next action of a job.
    fn step(&mut self, index: usize) {
        let job = self.drivers[index].job;
        let action = self.poll(job);
        match action {
            Action::Wait(deadline) => {
                self.drivers[index].deadline = deadline;
                self.drivers[index].is_awake = false;
                return;
            }
            Action::Cancel => self.wake_jobs(),
            Action::Dial => self.begin_dial(index),
            Action::Substitute { may_be_dialled } => {
                self.conns.substitute(job.role, may_be_dialled);
            }
            Action::DialSubstitute => self.add_job(job.role.substitute(), DialReason::Doubt),
            Action::GiveUp { .. } => {
                self.queued.retain(|lane| self.conns.waiting_for(job.role).all(|it| it != *lane));
                self.conns.clear_substituted();
            }
            Action::End => {
                self.drivers.remove(index);
                self.wake_jobs();
                if job.reason.is_for_messages() {
                    self.dial_for_all();
                }
            }
            _ => (),
        }
        self.actions.push(action);
    }

    fn facts(&self, role: ConnRole) -> Facts {
        let is_passing = |addr: &Addr| self.local_faults.is_passing(addr, self.now);
        Facts {
            is_closed: self.is_closed,
            is_channel: self.is_channel,
            has_room: self.has_room,
            has_waiting: self.conns.waiting_for(role).any(|lane| self.is_waiting(lane)),
            has_bulk_work: self.is_waiting(Lane::Bulk),
            has_program_work: self.is_waiting(Lane::Bulk),
            has_passing_fault: self.routes.addrs().iter().any(is_passing),
            has_better_route: self.conns.carries(role.lane()) && self.routes.has(role.delivery()),
            dial_timeout: DIAL_TIMEOUT,
            slowdown: 1,
            head_start: Duration::from_millis(100),
            unreported: Duration::from_millis(500),
            ..Facts::default()
        }
    }

    fn begin_dial(&mut self, index: usize) {
        let role = self.drivers[index].job.role;
        let addr = self.routes.to_try(role.delivery(), self.now).into_iter().next();
        let time = match self.network {
            _ if addr.is_none() => Duration::ZERO,
            Network::Up => Duration::from_millis(20),
            Network::Silent => DIAL_TIMEOUT,
            Network::Refusing => Duration::from_millis(1),
            Network::NoRoute => Duration::ZERO,
        };
        let dial = Dial { addr, network: self.network, began: self.now, ends: self.now + time };
        self.drivers[index].dial = Some(dial);
        self.max_dials_of_a_role = self.max_dials_of_a_role.max(self.dials_of(role));
    }

    /// Ends the dial of a job if it is due or cancelled. Returns whether it was.
    fn end_dial(&mut self, index: usize) -> bool {
        let job = self.drivers[index].job;
        let is_cancelled = self.dialer.is_cancelled(job.role);
        let Some(dial) = self.drivers[index].dial.take_if(|it| is_cancelled || it.ends <= self.now)
        else {
            return false;
        };
        match dial.addr.as_ref().filter(|_| !is_cancelled) {
            Some(addr) if dial.network == Network::Up => {
                self.drivers.remove(index);
                self.connect(job, addr);
                return true;
            }
            Some(addr) => self.fail(addr, &dial),
            None => (),
        }
        self.notify(DialEvent::Failed(job));
        self.wake_jobs();
        true
    }

    fn connect(&mut self, job: JobId, addr: &Addr) {
        self.routes.on_success(addr, caps_of(addr));
        self.notify(DialEvent::Connected(job));
        self.offer(job.role, addr);
    }

    fn offer(&mut self, role: ConnRole, addr: &Addr) {
        let info = Info::new(addr.clone(), addr.clone(), caps_of(addr));
        let link = Link::new(NodeId([1; 32]), &info, None, Scope::Network, Duration::ZERO, 0);
        self.local_faults.on_reached(addr, self.now);
        self.conns.offer(role, &link).unwrap();
        self.wake_jobs();
        self.notify(DialEvent::Reached);
        self.dial_for_all();
    }

    fn withdraw(&mut self, link: &Arc<Link>) {
        self.conns.withdraw(link, 0);
        self.wake_jobs();
        self.dial_for_all();
    }

    fn fail(&mut self, addr: &Addr, dial: &Dial) {
        let kind = match dial.network {
            Network::NoRoute => io::ErrorKind::NetworkUnreachable,
            _ => io::ErrorKind::ConnectionRefused,
        };
        let error = Error::of_dial(addr, kind.into());
        if !self.local_faults.on_failed(FailedDial::new(addr, &error, dial.began), self.now) {
            self.routes.on_failure(addr, Failure::Dial, "failed".into(), self.now, &mut self.rng);
        }
    }
}

impl Driver {
    fn is_due(&self, now: Instant) -> bool {
        self.is_awake
            || self.deadline.is_some_and(|deadline| deadline <= now)
            || self.dial.as_ref().is_some_and(|dial| dial.ends <= now)
    }
}

fn caps_of(addr: &Addr) -> Caps {
    let delivery = if addr.scheme() == "udp" { Delivery::Datagram } else { Delivery::Stream };
    Caps { delivery, ..Caps::STREAM }
}

pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The actions that may follow each other at one instant.
const MAX_STEPS: usize = 500;
