//! Checks that transports are in this build, and accept their options.

use std::{cell::OnceCell, collections::BTreeMap, sync::Arc};

use rumormill_identity::SecretKey;
#[cfg(feature = "broker")]
use rumormill_transport_api::{Addr, Caps};
use rumormill_transport_api::{
    AnyTransport, Context, Credentials, Factory, Options, Result, excerpt,
};

use super::Checks;
use crate::config::{
    key::{TRANSPORTS, option_path},
    kind::ConfigKind,
    origin::SourceLocation,
    problem::Fault,
};

/// Instances of transports that only try options and addresses. None of them opens anything.
#[derive(Default)]
pub(in crate::config) struct Trials {
    /// Some transports need credentials to be built. Options and addresses do not depend on whose
    /// they are.
    credentials: OnceCell<Arc<Credentials>>,
    /// The transports with their configured options; `None` for those that refuse them.
    built: BTreeMap<Box<str>, Option<AnyTransport>>,
}

impl Trials {
    fn build(&self, factory: &Factory, mut context: Context) -> Result<AnyTransport> {
        let credentials =
            || self.credentials.get_or_init(|| SecretKey::generate().credentials().into()).clone();
        context.credentials.get_or_insert_with(credentials);
        (factory.build)(&context)
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(in crate::config) fn check_transports(&mut self) {
        for (scheme, options) in self.draft.transports().clone() {
            if let Some(problem) = self.scheme_problem(&scheme) {
                let first = options.iter().next().map_or("", |(name, _)| name);
                let location = self.location_of(&option_path(&scheme, first));
                let fault = Fault::Transport { problem: problem.into() };
                self.diagnostics.push(&location, format!("{TRANSPORTS}.{scheme}"), None, fault);
                continue;
            }
            self.check_options(&scheme, &options);
        }
    }

    /// Checks each option alone first, so that the problem names the right one.
    fn check_options(&mut self, scheme: &str, options: &Options) {
        let mut are_valid = true;
        for (name, text) in options.iter() {
            if self.diagnostics.is_full() {
                return self.diagnostics.count_omitted();
            }
            let alone = [(name, text)].into_iter().collect();
            let Some(problem) = self.options_problem(scheme, &alone) else { continue };
            are_valid = false;
            self.reject_option(&option_path(scheme, name), problem);
        }
        let (true, Some((first, _))) = (are_valid, options.iter().next()) else { return };
        if let Some(problem) = self.options_problem(scheme, options) {
            self.reject_option(&option_path(scheme, first), problem);
        }
    }

    fn reject_option(&mut self, path: &str, problem: String) {
        let (location, fault) =
            (self.location_of(path), Fault::Transport { problem: problem.into() });
        self.diagnostics.push(&location, excerpt(path), None, fault);
    }

    /// Returns why the registry has no such transport.
    pub(in crate::config) fn scheme_problem(&self, scheme: &str) -> Option<String> {
        if self.registry.contains(scheme) {
            None
        } else if scheme == "nats" {
            Some("nats is no transport; write its options into the address of the broker".into())
        } else {
            // This builds no transport, since there is none.
            self.registry.transport(scheme).err().map(|error| error.for_operators())
        }
    }

    /// Returns why the registry has no such transport, or why the transport refuses these options.
    pub(in crate::config) fn options_problem(
        &self,
        scheme: &str,
        options: &Options,
    ) -> Option<String> {
        let Some(factory) = self.factory(scheme) else { return self.scheme_problem(scheme) };
        if options.is_empty() {
            return None;
        }
        let context = Context { options: options.clone(), ..Context::default() };
        let known = options.check(factory.options);
        let built = known.and_then(|()| self.trials.build(&factory, context).map(drop));
        built.err().map(|error| error.to_string())
    }

    /// Returns an instance of the transport with its configured options and these of an address, to
    /// try addresses. `None` if there is no such transport, or it refuses the options, which other
    /// checks report.
    pub(in crate::config) fn trial(
        &mut self,
        scheme: &str,
        of_addr: &Options,
    ) -> Option<AnyTransport> {
        if let Some(transport) = self.trials.built.get(scheme).filter(|_| of_addr.is_empty()) {
            return transport.clone();
        }
        let factory = self.factory(scheme)?;
        let configured = self.draft.transports().get(scheme).cloned();
        let mut context = match configured {
            Some(options) => Context { options, ..Context::default() },
            None => self.registry.context(scheme).ok()?,
        };
        for (name, text) in of_addr.iter() {
            context.options.insert(name, text);
        }
        let transport = self.trials.build(&factory, context).ok();
        if of_addr.is_empty() {
            self.trials.built.insert(scheme.into(), transport.clone());
        }
        transport
    }

    /// Whether the transport of one of the addresses can do what `has` asks for.
    #[cfg(feature = "broker")]
    pub(in crate::config) fn is_any(&self, addrs: &[Addr], has: impl Fn(Caps) -> bool) -> bool {
        addrs.iter().any(|addr| self.factory(addr.scheme()).is_some_and(|it| has(it.caps)))
    }

    pub(in crate::config) fn factory(&self, scheme: &str) -> Option<Factory> {
        self.registry.factories().find(|factory| factory.scheme == scheme).copied()
    }

    pub(in crate::config) fn location_of(&self, path: &str) -> SourceLocation {
        self.locations.get(path).map_or_else(SourceLocation::unset, |found| found.location.clone())
    }
}
