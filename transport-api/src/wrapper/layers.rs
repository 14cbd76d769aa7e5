//! Divides options between a wrapper and the transport inside it, which may be a wrapper, too.
//!
//! A factory lists the options, but its `build` is a plain function that does not get the factory. So the context
//! carries the list inwards, and the options of the inner transports back out.

use rumormill_primitives::sync::Mutex;

use crate::{Addr, AnyTransport, Context, Error, Factory, OptionSpec, Options, Result};

/// The options of a wrapper and of the transports inside it.
pub(super) struct Layers {
    /// Those that no inner transport lists.
    own: Vec<OptionSpec>,
    all: Vec<OptionSpec>,
}

/// The factory that is being built, in the extensions of its context.
struct Build {
    factory: Factory,
    /// Its options, and those of the transports that it has wrapped.
    options: Mutex<Vec<OptionSpec>>,
}

/// Returns the [options](Factory::options) for the factory of a [`Wrapper`](crate::Wrapper): those of the inner
/// factory, followed by its own. [`Wrapper::set_options`](crate::Wrapper::set_options) has an example.
#[macro_export]
macro_rules! wrapper_options {
    ($inner:expr, $($own:expr),+ $(,)?) => {
        &const {
            $crate::OptionSpec::concat::<{ $inner.options.len() + [$($own),+].len() }>(
                $inner.options,
                &[$($own),+],
            )
        }
    };
}

impl OptionSpec {
    /// Joins two lists, which have `N` options together.
    pub const fn concat<const N: usize>(first: &[Self], second: &[Self]) -> [Self; N] {
        let mut all = [Self::new("", "", ""); N];
        let (start, end) = all.split_at_mut(first.len());
        start.copy_from_slice(first);
        end.copy_from_slice(second);
        all
    }
}

impl Factory {
    /// Calls [`build`](Self::build). Also returns the options of this factory and of the transports that it wraps.
    pub fn build_layers(&self, mut context: Context) -> (Result<AnyTransport>, Vec<OptionSpec>) {
        let options = Mutex::new(self.options.to_vec());
        context.extensions.insert(Build { factory: *self, options });
        let transport = (self.build)(&context);
        let build = context.extensions.get::<Build>().expect("invariant: it was inserted above");
        (transport, build.options.lock().clone())
    }
}

impl Layers {
    /// Builds the transport inside the wrapper `scheme`, without the options that only the wrapper has.
    pub(super) fn build(
        inner: &Factory,
        scheme: &str,
        context: &Context,
    ) -> Result<(AnyTransport, Self)> {
        let build = context.extensions.get::<Build>().filter(|it| it.factory.scheme == scheme);
        let listed = match build {
            Some(build) => build.factory.options,
            // A program or a test has called `build` itself, without a registry.
            None => {
                Factory::linked().find(|it| it.scheme == scheme).map_or(&[][..], |it| it.options)
            }
        };
        let build_without = |own: &[OptionSpec]| {
            let options = without(&context.options, own);
            inner.build_layers(Context { options, ..context.clone() })
        };
        let presumed = difference(listed, inner.options);
        let (mut transport, inner_options) = build_without(&presumed);
        let own = difference(listed, &inner_options);
        // An inner wrapper need not list the options of its transport, so only its build shows them.
        if own != presumed {
            transport = build_without(&own).0;
        }
        if let Some(build) = build {
            let mut options = build.options.lock();
            let unlisted = difference(&inner_options, &options);
            options.extend(unlisted);
        }
        let layers = Self { all: [&inner_options[..], &own].concat(), own };
        Ok((transport.map_err(|error| layers.explain(error, &context.options))?, layers))
    }

    /// Returns an address without the options that only the wrapper has.
    pub(super) fn strip(&self, addr: &Addr) -> Addr {
        addr.with_options(without(addr.options(), &self.own))
    }

    /// Adds the wrapper's options to an error of the inner transport about a key that no layer lists.
    pub(super) fn explain(&self, error: Error, options: &Options) -> Error {
        let Error::Option { key: refused, .. } = &error else { return error };
        if self.own.is_empty() {
            return error;
        }
        match options.check(&self.all) {
            Err(unknown) if matches!(&unknown, Error::Option { key, .. } if key == refused) => {
                unknown
            }
            _ => error,
        }
    }
}

fn difference(specs: &[OptionSpec], others: &[OptionSpec]) -> Vec<OptionSpec> {
    let is_missing = |spec: &&OptionSpec| others.iter().all(|other| other.name != spec.name);
    specs.iter().filter(is_missing).copied().collect()
}

fn without(options: &Options, specs: &[OptionSpec]) -> Options {
    let is_listed = |key| specs.iter().any(|spec| options.spelling(spec.name) == key);
    options.iter().filter(|(key, _)| !is_listed(*key)).collect()
}
