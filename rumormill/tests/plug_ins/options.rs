//! A plug-in gets all of its options together, and what the program has put into its context.

use std::fs;

use rumormill::{
    Admission, Node, Registry,
    broker_server::BrokerServer,
    config,
    transport::{AnyTransport, Caps, Context, Error, Factory, OptionSpec, Result},
};

use super::{host_behind_proxy, transport::PlugIn};

#[tokio::test]
async fn a_required_option_may_be_set_beside_others() {
    let builder = |of_program| Node::builder("c", Admission::Open).registry(registry(of_program));
    let with_server = || builder(None).set("transports.own.server", "a");
    for builder in [
        with_server().set("transports.own.user", "b").listen("own://127.0.0.1:1"),
        with_server().listen("own://127.0.0.1:1?user=b"),
        builder(Some("a")).set("transports.own.user", "b").listen("own://127.0.0.1:1"),
    ] {
        builder.start().await.unwrap();
    }
}

#[tokio::test]
async fn a_broker_keeps_what_the_program_has_set() {
    let registry = registry(Some("a"));
    let mut config = config::broker::Config::default();
    config.server.listen.push("own://127.0.0.1:1".parse().unwrap());
    config.transports.insert("own".into(), [("user", "b")].into_iter().collect());
    config.broker.topics.insert("events".parse().unwrap(), Default::default());
    let loaded = config::broker::Loaded::of(config, &registry).unwrap();
    BrokerServer::start_with(registry, &loaded).await.unwrap();
}

#[test]
fn an_error_names_only_the_wrong_key_and_its_line() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let sources = config::Sources { file: Some(file.clone()), ..Default::default() };
    for (options, expected) in [
        ("server = 'a'\nuser = '-'", ":5: transports.own.user: option 'user' is no name"),
        ("user = 'b'\nserver = '-'", ":5: transports.own.server: option 'server' is no name"),
        ("server = 'a'\nusr = 'b'", ":5: transports.own.usr: option 'usr' is not known"),
        ("server = 'a'\nuser = 'root'", ":5: transports.own.user: root is not supported"),
        ("user = 'b'", ":4: transports.own: option 'server' is missing"),
    ] {
        fs::write(
            &file,
            format!("node.cluster = 'c'\nadmission = 'open'\n[transports.own]\n{options}"),
        )
        .unwrap();
        let error = config::Loaded::load(&sources, &Default::default(), &registry(None))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(expected) && error.matches("transports.own").count() == 1,
            "{error}"
        );
    }
}

fn registry(server: Option<&str>) -> Registry {
    const OPTIONS: &[OptionSpec] = &[
        OptionSpec::new("server", "", "required"),
        OptionSpec::new("user", "guest", "the account"),
    ];
    let factory =
        Factory { scheme: "own", provider: "a test", caps: Caps::STREAM, options: OPTIONS, build };
    let registry = Registry::of([factory]).unwrap();
    let options = server.map(|name| ("server", name)).into_iter().collect();
    let mut context = Context { options, ..Context::default() };
    context.extensions.insert(PlugIn::new(Caps::STREAM, host_behind_proxy));
    registry.configure("own", context).unwrap();
    registry
}

fn build(context: &Context) -> Result<AnyTransport> {
    context.options.get("server").ok_or_else(|| Error::option("server", "is missing"))?;
    for (key, value) in context.options.iter() {
        match value {
            "-" => return Err(Error::option(key, "is no name")),
            "root" => return Err(Error::unsupported("root", "use another account")),
            _ => (),
        }
    }
    Ok(AnyTransport::new(context.extensions.get::<PlugIn>().unwrap().clone()))
}
