//! What is polled, such as the IP addresses of this machine, without changes that are soon taken back. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use super::{advertise::external, interfaces::InterfaceAddress};

/// The IP addresses of this machine, as they have been for a while.
///
/// It is told at each poll what the machine has. That an address was added or removed, or became
/// the source of the default route, counts once it is [`Steady`]. So an interface that comes and
/// goes is not announced to the whole cluster each time. A loss takes longer than a short outage, unless
/// a new address shows that it is for good.
#[derive(Debug)]
pub(crate) struct SteadyInterfaces(BTreeMap<IpAddr, Entry>);

#[derive(Debug)]
struct Entry {
    /// As it was seen last.
    address: InterfaceAddress,
    is_present: Steady,
    is_default: Steady,
    /// For how many more polls it counts as new.
    new_for: u32,
}

/// Whether something holds. A change counts once it was seen at some polls in a row. The number of
/// polls doubles with each change, until the value has been the same for a while.
#[derive(Debug)]
pub(super) struct Steady {
    value: bool,
    /// For how many polls in a row another value was seen.
    differing: u32,
    /// For how many polls in a row this value was seen.
    same: u32,
    /// How many polls a change takes.
    patience: u32,
}

impl SteadyInterfaces {
    /// Starts with the addresses that the machine has now.
    pub(crate) fn new(addresses: &[InterfaceAddress]) -> Self {
        let entry = |address: &InterfaceAddress| Entry {
            address: *address,
            is_present: Steady::new(true),
            is_default: Steady::new(address.is_default),
            new_for: 0,
        };
        Self(addresses.iter().map(|address| (address.ip, entry(address))).collect())
    }

    /// Takes the addresses that the machine has at this poll. Returns the steady ones.
    pub(crate) fn update(&mut self, addresses: &[InterfaceAddress]) -> Vec<InterfaceAddress> {
        for address in addresses {
            let entry = self.0.entry(address.ip).or_insert_with(|| Entry {
                address: *address,
                is_present: Steady::new(false),
                is_default: Steady::new(address.is_default),
                new_for: NEW_POLLS,
            });
            entry.address = *address;
        }
        let mut new_uplinks = external(addresses);
        new_uplinks.retain(|ip| self.0[ip].new_for > 0);
        for entry in self.0.values_mut() {
            let seen = addresses.iter().find(|address| address.ip == entry.address.ip);
            let is_replaced =
                new_uplinks.iter().any(|ip| ip.is_ipv4() == entry.address.ip.is_ipv4());
            let polls = if seen.is_some() || is_replaced { MIN_PATIENCE } else { MIN_LOSS_POLLS };
            entry.is_present.update_after(polls, seen.is_some());
            entry.is_default.update_after(polls, seen.is_some_and(|address| address.is_default));
            entry.new_for = entry.new_for.saturating_sub(1);
        }
        self.0.retain(|_, entry| entry.is_present.value() || !entry.is_present.is_settled());
        self.steady()
    }

    fn steady(&self) -> Vec<InterfaceAddress> {
        self.0
            .values()
            .filter(|entry| entry.is_present.value())
            .map(|entry| InterfaceAddress { is_default: entry.is_default.value(), ..entry.address })
            .collect()
    }
}

impl Steady {
    pub(super) fn new(value: bool) -> Self {
        Self { value, differing: 0, same: 0, patience: MIN_PATIENCE }
    }

    /// The value that counts.
    pub(super) fn value(&self) -> bool {
        self.value
    }

    /// Takes the value of this poll. Returns it if it counts from now on.
    pub(super) fn update(&mut self, seen: bool) -> Option<bool> {
        self.update_after(MIN_PATIENCE, seen)
    }

    /// Like [`update`](Self::update), but a change takes at least so many polls.
    fn update_after(&mut self, polls: u32, seen: bool) -> Option<bool> {
        if seen == self.value {
            self.differing = 0;
            self.same += 1;
            if self.same >= SETTLED {
                self.patience = MIN_PATIENCE;
            }
            None
        } else {
            self.same = 0;
            self.differing += 1;
            let is_change = self.differing >= self.patience.max(polls);
            if is_change {
                self.value = seen;
                self.differing = 0;
                self.patience = (self.patience * 2).min(MAX_PATIENCE);
            }
            is_change.then_some(seen)
        }
    }

    /// Whether nothing is remembered but the value.
    pub(super) fn is_settled(&self) -> bool {
        self.differing == 0 && self.patience == MIN_PATIENCE
    }
}

/// Polls that a change takes: the first one, and one of an address that changes all the time.
const MIN_PATIENCE: u32 = 3;
const MAX_PATIENCE: u32 = 48;
/// Polls that the loss of an address takes if none replaces it. An outage of 3 s must close no conn, and four polls
/// may fall into it.
const MIN_LOSS_POLLS: u32 = 5;
/// Polls for which a new address is taken to replace one of its family that vanishes.
const NEW_POLLS: u32 = 10;
/// Polls without a change after which the next one is like the first.
const SETTLED: u32 = 60;

#[cfg(test)]
mod tests {
    use super::*;

    fn address(ip: &str) -> InterfaceAddress {
        let ip = ip.parse().unwrap();
        InterfaceAddress {
            ip,
            interface: 2,
            is_default: false,
            is_temporary: false,
            is_deprecated: false,
            looks_internal: false,
        }
    }

    /// Returns how many of `polls` change the steady addresses, if each sees what `seen` returns.
    fn changes(
        steady: &mut SteadyInterfaces,
        polls: u32,
        seen: impl Fn(u32) -> Vec<InterfaceAddress>,
    ) -> usize {
        let mut last = steady.steady();
        let has_changed = |poll| {
            let now = steady.update(&seen(poll));
            std::mem::replace(&mut last, now.clone()) != now
        };
        (0..polls).map(has_changed).filter(|it| *it).count()
    }

    #[test]
    fn short_outage_changes_nothing() {
        let old = [address("10.0.0.7")];
        let mut steady = SteadyInterfaces::new(&old);
        assert_eq!(changes(&mut steady, 2, |_| Vec::new()), 0);
        assert_eq!(steady.update(&old), old);
    }

    #[test]
    fn another_address_replaces_the_old_one_at_once() {
        let new = [address("10.0.0.8")];
        let mut steady = SteadyInterfaces::new(&[address("10.0.0.7")]);
        assert_eq!(changes(&mut steady, MIN_PATIENCE, |_| new.to_vec()), 1);
        assert_eq!(steady.update(&new), new);
    }

    #[test]
    fn default_route_counts_after_some_polls() {
        let old = [address("10.0.0.7")];
        let new = [InterfaceAddress { is_default: true, ..old[0] }];
        let mut steady = SteadyInterfaces::new(&old);
        assert_eq!(steady.update(&new), old);
        assert_eq!(changes(&mut steady, MIN_PATIENCE, |_| new.to_vec()), 1);
        assert_eq!(steady.update(&new), new);
    }

    #[test]
    fn address_that_comes_and_goes_does_not_hide_another() {
        let [flapping, new] = ["172.17.0.1", "10.0.0.8"].map(address);
        let mut steady = SteadyInterfaces::new(&[flapping]);
        let blinking = |poll: u32| if poll & 4 == 0 { vec![] } else { vec![flapping] };
        assert!(changes(&mut steady, 600, blinking) <= 2);
        let both = |poll| [blinking(poll), vec![new]].concat();
        assert_eq!(changes(&mut steady, 600, both), 1);
        assert!(steady.update(&[new]).contains(&new));
    }

    #[test]
    fn addresses_that_are_gone_are_forgotten() {
        let mut steady = SteadyInterfaces::new(&[address("10.0.0.7")]);
        changes(&mut steady, MIN_LOSS_POLLS + SETTLED, |_| Vec::new());
        assert!(steady.0.is_empty());
    }
}
