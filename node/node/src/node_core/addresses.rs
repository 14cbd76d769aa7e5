//! Advertises the addresses of this machine as they change.
//!
//! A change counts only after some seconds, so a short outage is not announced to the whole
//! cluster. An address that comes and goes has to stay longer each time.

use std::{
    future::pending,
    io, mem,
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_gossip::{Event, Profile, ProfileError};
use rumormill_primitives::task::boxed;
use rumormill_transport_api::{Addr, LocalFault, Transport};
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        watch,
    },
    task::spawn_blocking,
    time::{Instant, MissedTickBehavior, interval},
};
use tracing::{debug, info, warn};

use super::NodeCore;
use crate::addresses::{
    AddressConflicts, Bound, Evidence, LostAddresses, MachineAddresses, MachineIps,
    OwnAddressReader, OwnProfile, advertise,
    interfaces::{self, InterfaceAddress, Listing},
    packed_addresses, warn_while_relayed,
};

impl NodeCore {
    /// The addresses at which the node listens, as bound.
    pub fn addresses(&self) -> &[Addr] {
        &self.addresses
    }

    /// The same for the broker that its record announces.
    pub fn broker_addresses(&self) -> &[Addr] {
        &self.broker_addresses
    }

    /// Returns the addresses of the node that its record has.
    pub fn advertised(&self) -> Vec<Addr> {
        self.advertised.borrow().clone()
    }

    /// Watches the addresses of the broker that the record has.
    pub fn announced(&self) -> watch::Receiver<Vec<Addr>> {
        self.announced.subscribe()
    }

    pub(super) fn bound(&self) -> Bound<'_> {
        Bound { node: &self.addresses, broker: &self.broker_addresses, registry: &self.registry }
    }

    /// Has gossip advertise another profile. The caller holds the lock of the current one, so that
    /// all changes take effect in the same order everywhere.
    pub(super) async fn change_profile(
        &self,
        current: &mut OwnProfile,
        profile: Profile,
    ) -> Result<(), ProfileError> {
        self.gossip.change(profile.clone()).await?;
        current.profile = profile;
        self.advertised.send_replace(current.addresses());
        self.announced.send_replace(current.broker_addresses());
        Ok(())
    }

    /// Starts to watch the addresses of this machine, which has those of `interfaces` now, and of
    /// the members.
    pub(super) fn watch_addresses(self: &Arc<Self>, interfaces: &[InterfaceAddress]) {
        let bound = &*self.addresses;
        let advertised = self.advertised.subscribe();
        let own_addrs = OwnAddressReader { bound: bound.into(), advertised };
        let probe_interval = self.settings.lock().gossip.probe_interval;
        let conflicts = AddressConflicts::new(self.gossip.clone(), own_addrs, probe_interval);
        if !bound.is_empty() {
            self.spawn(boxed(conflicts.run()));
        }
        // A Unix socket has no port to open, and members on other machines always need a relay.
        let has_port = |addr: &Addr| {
            self.registry.transport(addr.scheme()).is_ok_and(|it| !it.caps().local_only)
        };
        if bound.iter().any(has_port) {
            self.spawn(boxed(warn_while_relayed(self.endpoint.clone())));
        }
        if self.bound().has_unspecified() {
            let events = self.gossip.events();
            let addresses = MachineAddresses::new(interfaces.to_vec(), bound);
            self.spawn(boxed(follow_addresses(Arc::downgrade(self), addresses, events)));
        }
        let lost = LostAddresses::new(bound);
        if !lost.is_empty() {
            self.spawn(boxed(report_lost_addresses(lost)));
        }
    }

    /// Returns the advertised addresses, and then those of uplinks for which the record has no room. A node that
    /// invites the first member cannot know yet which of them that member reaches.
    pub fn addresses_for_joiners(&self) -> Vec<Addr> {
        let mut addrs = self.advertised();
        if !self.bound().has_unspecified() || !self.settings.lock().advertise.is_empty() {
            return addrs;
        }
        let external = advertise::external(&interfaces::read().unwrap_or_default());
        let mut omitted = advertise::candidates(&self.addresses, &external);
        omitted.retain(|addr| !addrs.contains(addr) && !advertise::is_loopback(addr));
        addrs.extend(omitted.into_iter().take(MAX_OMITTED_FOR_JOINERS));
        addrs
    }

    /// Logs that the interfaces cannot be listed. That is one warning, unless `advertise` is the remedy already.
    fn log_unlisted(&self, error: &io::Error, has_warned: &mut bool) {
        // A lack of descriptors passes, and has its own warning.
        let is_shortage = LocalFault::of(error) == Some(LocalFault::Shortage);
        if *has_warned || is_shortage || !self.settings.lock().advertise.is_empty() {
            debug!(%error, "the interfaces of this machine cannot be listed");
        } else {
            *has_warned = true;
            warn!(
                %error,
                "the interfaces of this machine cannot be listed, so the node knows only the addresses of default \
                 routes; set advertise to where others reach it, or allow AF_NETLINK in its sandbox"
            );
        }
    }

    /// Takes a poll of the interfaces, and closes the conns at addresses that are lost for good.
    fn use_listing(&self, listing: Listing, addresses: &mut MachineAddresses) {
        let lost = addresses.update(&listing.connected);
        self.endpoint.internals().set_local_ips(listing.local_ips);
        if !lost.is_empty() {
            self.endpoint.internals().close_conns_at(&lost);
        }
    }

    /// Takes the IP addresses at which this machine is reached now, and advertises them unless the
    /// configuration says what to advertise.
    async fn use_ips(&self, ips: MachineIps) {
        let mut current = self.profile.lock().await;
        if current.ips == ips {
            return;
        }
        let mut addresses = packed_addresses(&self.settings.lock(), self.bound(), &ips);
        // One listener may have lost its family while another still has a network.
        addresses.retain(|entry| !current.is_new_loopback(entry));
        let before = mem::replace(&mut current.ips, ips).usable;
        let change = if before == current.ips.usable {
            "the node now prefers the addresses at which members are connected"
        } else {
            "the addresses of this machine have changed"
        };
        if addresses != current.profile.addresses {
            let from = list(&current.addresses());
            let profile = Profile { addresses, ..current.profile.clone() };
            match self.change_profile(&mut current, profile).await {
                Ok(()) => info!(%from, to = %list(&current.addresses()), "{change}"),
                Err(error) => {
                    warn!(%error, "the new addresses of this machine cannot be advertised")
                }
            }
        }
        current.log_omitted(&self.settings.lock(), &self.addresses);
    }
}

/// Polls the interfaces of this machine, which has these `addresses` now, and has the node advertise the best
/// ones. Ends with the node.
async fn follow_addresses(
    node: Weak<NodeCore>,
    mut addresses: MachineAddresses,
    mut events: broadcast::Receiver<Event>,
) {
    let mut evidence = Evidence::default();
    let mut has_warned = false;
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = polls.tick() => {
                let known = addresses.current().to_vec();
                // While interfaces are added, the system may take long to answer.
                let Ok(listed) = spawn_blocking(move || interfaces::list(&known)).await else { return };
                let Some(node) = node.upgrade() else { return };
                if let Some(error) = listed.as_ref().map_or_else(Some, |listing| listing.error.as_ref()) {
                    node.log_unlisted(error, &mut has_warned);
                }
                if let Ok(listing) = listed {
                    node.use_listing(listing, &mut addresses);
                }
            }
            // If the record lacks the address of the first conn, the node depends on its seed until that changes.
            () = next_join(&mut events), if evidence.is_empty() => (),
        }
        let node = node.upgrade().filter(|node| !node.is_leaving());
        let Some(node) = node else { return };
        let usable = advertise::usable(addresses.current());
        let in_use = node.endpoint.internals().ips_with_members(&usable);
        evidence.update(&usable, &in_use, Instant::now());
        node.use_ips(MachineIps::new(addresses.current(), evidence.preferred())).await;
    }
}

/// Waits until a member may have joined. Cancel-safe.
async fn next_join(events: &mut broadcast::Receiver<Event>) {
    loop {
        match events.recv().await {
            Ok(Event::Joined(_)) | Err(RecvError::Lagged(_)) => return,
            Ok(_) => (),
            Err(RecvError::Closed) => pending().await,
        }
    }
}

/// Runs until it is aborted.
async fn report_lost_addresses(mut lost: LostAddresses) {
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        polls.tick().await;
        lost.poll();
    }
}

fn list(addrs: &[Addr]) -> String {
    addrs.iter().map(Addr::to_string).collect::<Vec<_>>().join(", ")
}

/// Further addresses are left out of an invitation, since each that does not answer costs the joiner a timeout.
const MAX_OMITTED_FOR_JOINERS: usize = 8;
/// How often the interfaces are read. That takes a fraction of a millisecond.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
