//! `hosts://orders`: the addresses of all lines in a hosts file that have the name `orders`.

use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, OptionSpec, PORT, SCHEME, Source, Template,
    submit,
};

/// The factory of the source `hosts`.
pub const FACTORY: Factory =
    Factory::new("hosts", env!("CARGO_PKG_NAME"), build).with_options(&[PATH, PORT, SCHEME]);
submit! { FACTORY }

#[derive(Clone)]
struct Hosts {
    name: String,
    path: String,
    template: Template,
}

fn build(context: &Context) -> Result<AnySource, Error> {
    if context.rest().is_empty() {
        return Err(Error::config("the name is missing; write hosts://NAME"));
    }
    Ok(AnySource::new(Hosts {
        name: context.rest().into(),
        path: context.options().get(PATH.name).unwrap_or(PATH.default).into(),
        template: context.template()?,
    }))
}

impl Source for Hosts {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let hosts = self.clone();
        let read = tokio::task::spawn_blocking(move || hosts.read()).await;
        read.map_err(|error| Error::failed(error.to_string()))?
    }
}

impl Hosts {
    fn read(&self) -> Result<Vec<Candidate>, Error> {
        let text = std::fs::read_to_string(&self.path).map_err(|error| {
            Error::failed(format!("{} cannot be read: {error}; set the option path", self.path))
        })?;
        let ips = text.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            words.next().filter(|_| words.any(|word| word == self.name))
        });
        ips.map(|ip| self.template.candidate(ip, None)).collect()
    }
}

const PATH: OptionSpec = OptionSpec::new("path", "/etc/hosts", "The hosts file.");
