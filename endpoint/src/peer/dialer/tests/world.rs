//! A dialer with drivers that do what the connector does, over a network that is only a state.

use std::{io, time::Duration};

use rand::{SeedableRng, rngs::StdRng};
use rumormill_transport_api::{Addr, Caps, Delivery, Error, Info, NodeId};
use tokio::time::Instant;

use crate::{
    connect::local_faults::{FailedDial, LocalFaults},
    frame::Lane,
    link::{Link, Scope},
    peer::{
        conns::{ConnRole, PeerConns},
        dialer::{Action, DialEvent, DialReason, Dialer, Facts, Input, JobId},
        route::{Route, Routes, health::Failure},
    },
    retry::DialRetries,
};

/// One peer of an endpoint. After each call, all its jobs wait.
pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: StdRng,
    pub(super) network: Network,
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
        self.dial_for_all();
        self.settle();
    }

    pub(super) fn close_conns(&mut self) {
        self.conns.clear().for_each(drop);
        self.dial_for_all();
        self.settle();
    }

    pub(super) fn remove_peer(&mut self) {
        self.notify(DialEvent::Removed);
        self.settle();
    }

    pub(super) fn close_endpoint(&mut self) {
        self.is_closed = true;
        let last: Vec<_> = self.jobs().filter(|job| job.reason == DialReason::NoConn).collect();
        last.into_iter().for_each(|job| self.notify(DialEvent::Closing(job)));
        self.settle();
    }

    /// Lets time pass, and polls the jobs only at their deadlines and at the ends of their dials.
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

    fn add_job(&mut self, role: ConnRole, reason: DialReason) {
        let job = JobId { role, reason };
        if !self.is_closed && self.dialer.request(job, self.now) {
            self.drivers.push(Driver { job, deadline: None, dial: None });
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
            if !(0..self.drivers.len()).any(|index| self.end_dial(index) || self.poll(index)) {
                return;
            }
        }
        panic!("the jobs never wait: {:?}", self.dialer);
    }

    /// Takes the next action of a job. Returns false if that is to wait.
    fn poll(&mut self, index: usize) -> bool {
        let job = self.drivers[index].job;
        let facts = self.facts(job.role);
        let Self { routes, conns, now, rng, shared_retries, .. } = self;
        let mut input = Input { facts: &facts, routes, conns, now: *now, rng, shared_retries };
        let action = self.dialer.poll(job, &mut input);
        match action {
            Action::Wait(deadline) => {
                self.drivers[index].deadline = deadline;
                return false;
            }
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
                if job.reason.is_for_messages() {
                    self.dial_for_all();
                }
            }
            _ => (),
        }
        self.actions.push(action);
        true
    }

    fn facts(&self, role: ConnRole) -> Facts {
        let is_passing = |addr: &Addr| self.local_faults.is_passing(addr, self.now);
        let is_substituted = self.conns.link(role).is_none() && self.conns.carries(role.lane());
        Facts {
            is_closed: self.is_closed,
            has_room: true,
            has_waiting: self.conns.waiting_for(role).any(|lane| self.is_waiting(lane)),
            has_bulk_work: self.is_waiting(Lane::Bulk),
            has_program_work: self.is_waiting(Lane::Bulk),
            has_passing_fault: self.routes.addrs().iter().any(is_passing),
            has_better_route: is_substituted && self.routes.has(role.delivery()),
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
        true
    }

    fn connect(&mut self, job: JobId, addr: &Addr) {
        let info = Info::new(addr.clone(), addr.clone(), caps_of(addr));
        let link = Link::new(NodeId([1; 32]), &info, None, Scope::Network, Duration::ZERO, 0);
        self.routes.on_success(addr, info.caps);
        self.local_faults.on_reached(addr, self.now);
        self.notify(DialEvent::Connected(job));
        self.conns.offer(job.role, &link).unwrap();
        self.notify(DialEvent::Reached);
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

fn caps_of(addr: &Addr) -> Caps {
    let delivery = if addr.scheme() == "udp" { Delivery::Datagram } else { Delivery::Stream };
    Caps { delivery, ..Caps::STREAM }
}

pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The actions that may follow each other at one instant.
const MAX_STEPS: usize = 500;
