//! Checks that transports are in this build, and accept their options and addresses.

use std::{cell::OnceCell, collections::BTreeMap, sync::Arc};

use rumormill_identity::SecretKey;
use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, AnyTransport, Context, Credentials, Error, Factory, Options, Result,
    Transport, excerpt,
};
#[cfg(feature = "broker")]
use rumormill_transport_api::{Caps, Delivery};

use super::Checks;
use crate::{
    NatsListener,
    key::{TRANSPORTS, option_path},
    kind::ConfigKind,
    origin::SourceLocation,
    problem::Fault,
    service::context_with,
};

/// Instances of transports that only try options and addresses. None of them opens anything.
#[derive(Default)]
pub(crate) struct Trials {
    /// Some transports need credentials to be built. Options and addresses do not depend on whose
    /// they are.
    credentials: OnceCell<Arc<Credentials>>,
    /// The transports with their configured options; `None` for those that refuse them.
    built: BTreeMap<Box<str>, Option<AnyTransport>>,
}

impl Trials {
    fn build(
        &self,
        factory: &Factory,
        mut context: Context,
        set: &Options,
    ) -> Result<AnyTransport> {
        let credentials =
            || self.credentials.get_or_init(|| SecretKey::generate().credentials().into()).clone();
        context.credentials.get_or_insert_with(credentials);
        let (transport, known) = factory.build_layers(context);
        set.check(&known).and(transport)
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(super) fn check_transports(&mut self) {
        for (scheme, options) in self.draft.transports().clone() {
            match self.scheme_problem(&scheme) {
                Some(problem) => self.reject_transport(&scheme, &options, problem),
                None => self.check_options(&scheme, &options),
            }
        }
    }

    /// Checks the options together, since one may need another. A transport names one wrong option at a time, so
    /// that one is left out to find the next.
    fn check_options(&mut self, scheme: &str, options: &Options) {
        let mut rest = options.clone();
        while !rest.is_empty()
            && let Some(error) = self.options_error(scheme, &rest)
        {
            if self.diagnostics.is_full() {
                return self.diagnostics.count_omitted();
            }
            if let Some(name) = named_option(&error, &rest) {
                self.reject_option(&option_path(scheme, name), error.to_string());
                rest = without(&rest, name);
                continue;
            }
            // Otherwise the error may be that an option is missing which was left out here.
            if rest == *options {
                self.reject_options(scheme, options, &error);
            }
            return;
        }
    }

    /// Reports an error that names none of the options: at one without which it is gone, or else for all of them.
    fn reject_options(&mut self, scheme: &str, options: &Options, error: &Error) {
        let is_cause = |name: &&str| self.options_error(scheme, &without(options, name)).is_none();
        match options.iter().map(|(name, _)| name).find(is_cause) {
            Some(name) => self.reject_option(&option_path(scheme, name), error.to_string()),
            None => self.reject_transport(scheme, options, error.to_string()),
        }
    }

    fn reject_transport(&mut self, scheme: &str, options: &Options, problem: String) {
        let first = options.iter().next().map_or("", |(name, _)| name);
        let location = self.location_of(&option_path(scheme, first));
        let fault = Fault::Transport { problem: problem.into() };
        self.diagnostics.push(&location, format!("{TRANSPORTS}.{scheme}"), None, fault);
    }

    fn reject_option(&mut self, path: &str, problem: String) {
        let location = self.location_of(path);
        let fault = Fault::Transport { problem: problem.into() };
        self.diagnostics.push(&location, excerpt(path), None, fault);
    }

    /// Returns why the registry has no such transport.
    pub(super) fn scheme_problem(&self, scheme: &str) -> Option<String> {
        if self.registry.contains(scheme) {
            None
        } else if NatsListener::of(self.registry, scheme).is_some() {
            Some(format!(
                "{scheme} is no transport; write its options into the address of the broker"
            ))
        } else {
            // This builds no transport, since there is none.
            self.registry.transport(scheme).err().map(|error| error.for_operators())
        }
    }

    /// Returns why a transport refuses these options.
    fn options_error(&self, scheme: &str, options: &Options) -> Option<Error> {
        self.build_trial(scheme, options)?.err()
    }

    /// Builds a transport as a start with these options would. `None` if there is no such transport.
    fn build_trial(&self, scheme: &str, options: &Options) -> Option<Result<AnyTransport>> {
        let factory = self.factory(scheme)?;
        let context = context_with(self.registry, scheme, options).ok()?;
        Some(self.trials.build(&factory, context, options))
    }

    /// Returns the configured options of a transport, overridden by those of an address.
    fn options_with(&mut self, scheme: &str, of_addr: &Options) -> Options {
        let configured = self.draft.transports().get(scheme);
        configured.into_iter().flat_map(Options::iter).chain(of_addr.iter()).collect()
    }

    /// Returns an instance of the transport with its configured options and these of an address, to
    /// try addresses. `None` if there is no such transport, or it refuses the options, which other
    /// checks report.
    pub(crate) fn trial(&mut self, scheme: &str, of_addr: &Options) -> Option<AnyTransport> {
        if let Some(transport) = self.trials.built.get(scheme).filter(|_| of_addr.is_empty()) {
            return transport.clone();
        }
        let options = self.options_with(scheme, of_addr);
        let transport = self.build_trial(scheme, &options)?.ok();
        if of_addr.is_empty() {
            self.trials.built.insert(scheme.into(), transport.clone());
        }
        transport
    }

    /// Returns what an address means to its transport. Other checks report why there is no answer.
    pub(super) fn describe(&mut self, addr: &Addr) -> Option<AddrInfo> {
        self.trial(addr.scheme(), &Options::default())?.describe_addr(addr).ok()
    }

    /// Whether the transport of one of the addresses can do what `has` asks for.
    #[cfg(feature = "broker")]
    pub(crate) fn is_any(&self, addrs: &[Addr], has: impl Fn(Caps) -> bool) -> bool {
        addrs.iter().any(|addr| self.factory(addr.scheme()).is_some_and(|it| has(it.caps)))
    }

    pub(super) fn factory(&self, scheme: &str) -> Option<Factory> {
        self.registry.factories().find(|factory| factory.scheme == scheme).copied()
    }

    /// Checks that the transports can listen at all addresses of a list.
    pub(super) fn check_listen_addresses(&mut self, key: &'static str, addrs: &[Addr]) {
        for (index, addr) in addrs.iter().enumerate() {
            let fault = if self.is_nats(addr) && key != "listen" {
                nats_fault(addr)
            } else {
                self.options_fault(addr).or_else(|| self.address_fault(addr, AddrUse::Listen))
            };
            if let Some(fault) = fault {
                self.reject_item(key, index, addr, fault);
            }
        }
    }

    /// Returns why the registry has no such transport, or why the transport refuses the options of
    /// the address.
    pub(super) fn options_fault(&mut self, addr: &Addr) -> Option<Fault> {
        if self.is_nats(addr) {
            let problem = "is for the clients of a broker; write it into broker.listen";
            return Some(Fault::Refused { problem: problem.into() });
        }
        let problem =
            self.scheme_problem(addr.scheme()).or_else(|| self.addr_options_problem(addr))?;
        Some(Fault::Transport { problem: problem.into() })
    }

    fn addr_options_problem(&mut self, addr: &Addr) -> Option<String> {
        if addr.options().is_empty() {
            return None;
        }
        let scheme = addr.scheme();
        let error = if self.trial(scheme, &Options::default()).is_some() {
            let options = self.options_with(scheme, addr.options());
            self.options_error(scheme, &options)
        } else {
            // The configured options are wrong, which is reported where they are.
            let alone = self.options_error(scheme, addr.options());
            alone.filter(|error| named_option(error, addr.options()).is_some())
        };
        error.map(|error| error.to_string())
    }

    /// Whether an address is that of a broker's listener for NATS clients, which is no transport.
    pub(super) fn is_nats(&self, addr: &Addr) -> bool {
        NatsListener::of(self.registry, addr.scheme()).is_some()
    }

    /// Returns why the transport cannot use the address for this purpose.
    pub(super) fn address_fault(&mut self, addr: &Addr, purpose: AddrUse) -> Option<Fault> {
        let transport = self.trial(addr.scheme(), &Options::default())?;
        let checked = transport.check_addr(addr, purpose);
        Some(match checked.and_then(|()| transport.check_files(addr, purpose)).err()? {
            Error::Address { problem, .. } => Fault::Refused { problem },
            error => Fault::Transport { problem: error.to_string().into() },
        })
    }

    /// Checks that the transports deliver streams: a broker's messages must arrive, and in order.
    #[cfg(feature = "broker")]
    pub(super) fn check_streams(&mut self, key: &'static str, addrs: &[Addr]) {
        for (index, addr) in addrs.iter().enumerate() {
            let caps = self.factory(addr.scheme()).map(|factory| factory.caps);
            if caps.is_some_and(|caps| caps.delivery != Delivery::Stream) {
                let problem = "may lose messages, and a broker's must arrive; use a \
                               transport that delivers a stream, such as tcp";
                let fault = Fault::Refused { problem: problem.into() };
                self.reject_item(key, index, addr, fault);
            }
        }
    }

    pub(super) fn reject_item(
        &mut self,
        key: &'static str,
        index: usize,
        addr: &Addr,
        fault: Fault,
    ) {
        let value = format!("\"{}\"", excerpt(&addr.to_string())).into();
        let location = self.item_location(key, index);
        self.diagnostics.push(&location, key, Some(value), fault);
    }

    pub(super) fn item_location(&self, key: &str, index: usize) -> SourceLocation {
        let found = self.locations.get(key);
        let location = found.map(|found| found.items.get(index).unwrap_or(&found.location).clone());
        location.unwrap_or_else(SourceLocation::unset)
    }
}

/// Returns the one of `options` that an error is about.
fn named_option<'a>(error: &Error, options: &'a Options) -> Option<&'a str> {
    let Error::Option { key, .. } = error else { return None };
    options.iter().map(|(name, _)| name).find(|name| excerpt(name) == options.spelling(key))
}

fn without(options: &Options, name: &str) -> Options {
    options.iter().filter(|(other, _)| *other != name).collect()
}

/// Returns why a broker cannot listen for NATS clients at an address.
#[cfg(feature = "nats")]
fn nats_fault(addr: &Addr) -> Option<Fault> {
    Some(match rumormill_broker::nats::check_addr(addr).err()? {
        Error::Address { problem, .. } => Fault::Refused { problem },
        error => Fault::Transport { problem: error.to_string().into() },
    })
}

#[cfg(not(feature = "nats"))]
fn nats_fault(_: &Addr) -> Option<Fault> {
    Some(Fault::Refused { problem: "is for NATS clients; build with the feature nats".into() })
}
