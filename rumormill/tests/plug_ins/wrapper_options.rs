//! A wrapper has options of its own, which the transport inside it does not see.

use std::{fs, net::TcpListener, sync::Arc};

use rumormill::{
    Addr, Admission, Node, NodeBuilder, Registry, config,
    transport::{
        AddrUse, AnyTransport, Context, Error, Factory, Info, Listener, OptionSpec, Options,
        Result, Target, Transport, Wrapper, with_causes, wrapper_options,
    },
};
use rumormill_primitives::sync::Mutex;
use rumormill_testkit::soon;
use rumormill_transport_tcp::FACTORY as TCP;

#[tokio::test]
async fn an_address_overrides_the_configured_option_for_its_conns() {
    for factory in [LISTS_ALL, LISTS_OWN] {
        let (transport, seen) = build(factory, &[("by", "host"), ("nodelay", "true")]).unwrap();
        for (listen, dial, expected) in [
            ("?by=addr&nodelay=false", "", ["by=host", "by=addr"]),
            ("", "?by=addr&nodelay=false", ["by=addr", "by=host"]),
        ] {
            let mut listener = transport.listen(&addr(factory, listen)).await.unwrap();
            let target = Target::new(format!("{}{dial}", listener.addr()).parse().unwrap());
            let _conn = soon(transport.dial(&target)).await.unwrap();
            soon(listener.accept()).await.unwrap();
            assert_eq!(seen.take(), expected);
        }
    }
}

#[tokio::test]
async fn each_layer_gets_its_options_and_all_get_a_shared_one() {
    let options = [("by", "addr"), ("level", "3"), ("max_message", "5000")];
    let (transport, seen) = build(NESTED, &options).unwrap();
    assert_eq!(transport.caps().max_message, 5000);
    let listener = transport.listen(&addr(NESTED, "")).await.unwrap();
    let target = format!("{}?level=4&max_message=6000", listener.addr()).parse().unwrap();
    let conn = soon(transport.dial(&Target::new(target))).await.unwrap();
    assert_eq!(conn.info.caps.max_message, 6000);
    assert_eq!(seen.take(), ["by=addr", "level=4 max_message=6000"]);
}

#[tokio::test]
async fn a_misspelt_option_is_refused_with_those_of_all_layers() {
    for factory in [LISTS_ALL, LISTS_OWN, NESTED] {
        let (transport, _) = build(factory, &[]).unwrap();
        let misspelt = addr(factory, "?bye=addr");
        let key = format!("transports.{}.bye", factory.scheme);
        for error in [
            build(factory, &[("bye", "addr")]).err().unwrap(),
            transport.listen(&misspelt).await.err().unwrap().to_string(),
            transport.dial(&Target::new(misspelt.clone())).await.err().unwrap().to_string(),
            transport.check_addr(&misspelt, AddrUse::Listen).unwrap_err().to_string(),
            builder(factory).listen(&misspelt).load().unwrap_err().to_string(),
            builder(factory).set(&key, "addr").load().unwrap_err().to_string(),
        ] {
            assert!(error.contains("did you mean 'by'?") && error.contains("nodelay"), "{error}");
            assert_eq!(error.contains("level"), factory.scheme == NESTED.scheme, "{error}");
        }
    }
}

#[test]
fn a_wrong_value_is_refused_by_its_layer() {
    for factory in [LISTS_ALL, LISTS_OWN, NESTED] {
        for key in ["by", "nodelay"] {
            let path = format!("transports.{}.{key}", factory.scheme);
            for builder in [
                builder(factory).listen(addr(factory, &format!("?{key}=wrong"))),
                builder(factory).set(&path, "wrong"),
            ] {
                let error = builder.load().unwrap_err().to_string();
                assert!(error.contains(&format!("option '{key}' is 'wrong'")), "{error}");
            }
        }
    }
}

#[test]
fn a_file_and_the_environment_set_the_options_of_all_layers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let text = "node.cluster = 'c'\nadmission = 'open'\n[transports.'nested+tcp']\nlevel = 3\nnodelay = true";
    fs::write(&file, text).unwrap();
    let environment = vec![("RUMORMILL__TRANSPORTS__NESTED+TCP__BY".into(), "addr".into())];
    let sources = config::Sources { file: Some(file), environment, ..Default::default() };
    let loaded =
        config::Loaded::load(&sources, &Default::default(), &Registry::of([NESTED]).unwrap())
            .unwrap();
    let options = Vec::from_iter(loaded.settings.transports[NESTED.scheme].iter());
    assert_eq!(options, [("by", "addr"), ("level", "3"), ("nodelay", "true")]);
}

#[tokio::test]
async fn nodes_listen_join_and_advertise_with_the_option() {
    let (registry, seen) = registry_with(LISTS_OWN, &[]);
    let builder_of_seed = Node::builder("c", Admission::Open).registry(registry);
    let seed = builder_of_seed.listen(addr(LISTS_OWN, "?by=addr")).start().await.unwrap();
    let (registry, seen_by_joiner) = registry_with(LISTS_OWN, &[]);
    let unused = TcpListener::bind("127.0.0.1:0").unwrap();
    let joiner = Node::builder("c", Admission::Open)
        .registry(registry)
        .set("transports.own+tcp.by", "host")
        .listen(addr(LISTS_OWN, ""))
        .advertise(format!("own+tcp://{}?by=addr", unused.local_addr().unwrap()))
        .join(format!("{}?by=addr", seed.addresses()[0]));
    let joiner = joiner.start().await.unwrap();
    soon(joiner.wait_for_members(|members| !members.is_empty())).await;
    assert_eq!(seen.take()[0], "by=addr");
    assert_eq!(seen_by_joiner.take()[0], "by=addr");
}

/// The options with which conns were opened.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<String>>>);

impl Seen {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock())
    }
}

/// Reads the options in `specs`, and notes them for each conn.
#[derive(Clone)]
struct Meter {
    specs: &'static [OptionSpec],
    values: Options,
    seen: Seen,
}

impl Meter {
    fn new(specs: &'static [OptionSpec], context: &Context) -> Self {
        let seen = context.extensions.get::<Seen>().cloned().unwrap_or_default();
        Self { specs, values: Options::default(), seen }
    }
}

impl Wrapper for Meter {
    fn set_options(&mut self, options: &Options) -> Result<()> {
        for spec in self.specs {
            match options.get(spec.name) {
                Some("wrong") => return Err(Error::option(spec.name, "is 'wrong'")),
                Some(value) => _ = self.values.insert(spec.name, value),
                None => {}
            }
        }
        Ok(())
    }

    fn on_conn(&mut self, _: &Info) -> Result<()> {
        let pairs: Vec<_> =
            self.values.iter().map(|(key, value)| format!("{key}={value}")).collect();
        self.seen.0.lock().push(pairs.join(" "));
        Ok(())
    }
}

fn registry_with(factory: Factory, options: &[(&str, &str)]) -> (Registry, Seen) {
    let seen = Seen::default();
    let mut context = Context { options: options.iter().copied().collect(), ..Context::default() };
    context.extensions.insert(seen.clone());
    let registry = Registry::of([factory]).unwrap();
    registry.configure(factory.scheme, context).unwrap();
    (registry, seen)
}

fn build(
    factory: Factory,
    options: &[(&str, &str)],
) -> std::result::Result<(AnyTransport, Seen), String> {
    let (registry, seen) = registry_with(factory, options);
    let transport = registry.transport(factory.scheme).map_err(|error| with_causes(&error))?;
    Ok((transport, seen))
}

fn builder(factory: Factory) -> NodeBuilder {
    Node::builder("c", Admission::Open).registry(Registry::of([factory]).unwrap())
}

fn addr(factory: Factory, options: &str) -> Addr {
    format!("{}://127.0.0.1:0{options}", factory.scheme).parse().unwrap()
}

const BY: OptionSpec = OptionSpec::new("by", "host", "what counts as one peer");
const OF_NESTED: &[OptionSpec] = &[
    OptionSpec::new("level", "1", "how much is counted"),
    OptionSpec::new("max_message", "1MiB", "the longest message that is counted"),
];

const LISTS_ALL: Factory = Factory {
    scheme: "all+tcp",
    options: wrapper_options![TCP, BY],
    build: |context| TCP.build_wrapped(LISTS_ALL.scheme, Meter::new(&[BY], context), context),
    ..TCP
};

const LISTS_OWN: Factory = Factory {
    scheme: "own+tcp",
    options: &[BY],
    build: |context| TCP.build_wrapped(LISTS_OWN.scheme, Meter::new(&[BY], context), context),
    ..TCP
};

const NESTED: Factory = Factory {
    scheme: "nested+tcp",
    options: OF_NESTED,
    build: |context| {
        LISTS_OWN.build_wrapped(NESTED.scheme, Meter::new(OF_NESTED, context), context)
    },
    ..TCP
};
