//! `rumormill discover`: prints what a source of addresses finds, or lists the sources of this build.

use std::process::ExitCode;

use rumormill_discovery::{AnySource, Candidate, Context, Error, Factory, OptionSpec, excerpt};
use serde_json::{Value, json};

use crate::{
    Result,
    output::{
        self,
        columns::{Style, wrap},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints an address in each line, with its node id if the source knows it. No node is started, and no address is dialled.
If the source gives only a host, this command adds tcp and the port 7946. A node would add the scheme and the port of
its own listen address instead.

Exit codes: 0 if addresses were found, 1 if the source has found none or reported a problem, 2 if the source is
invalid.

Example: rumormill discover 'srv://_rumormill._tcp.example.com?scheme=tls'
         rumormill discover mdns --cluster orders")]
pub(crate) struct Args {
    /// A discovery source, such as srv://NAME or mdns [default: list the sources and their options]
    source: Option<String>,
    /// The cluster whose nodes mdns finds [default: all]
    #[arg(long, value_name = "NAME", requires = "source")]
    cluster: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let Some(text) = &args.source else { return list(args.json) };
    let source = match build(text, args.cluster) {
        Ok(source) => source,
        Err(problem) => {
            output::error(problem);
            return Ok(ExitCode::from(2));
        }
    };
    let answer = source.candidates().await;
    let found = answer.as_deref().unwrap_or_else(Error::found);
    if args.json {
        output::json(&found.iter().map(candidate_value).collect())?;
    } else {
        found.iter().try_for_each(output::line)?;
    }
    match &answer {
        Ok(found) if found.is_empty() => output::error("the source has found no address"),
        Ok(_) => return Ok(ExitCode::SUCCESS),
        Err(error) => output::error(error),
    }
    Ok(ExitCode::FAILURE)
}

fn build(text: &str, cluster: Option<String>) -> std::result::Result<AnySource, String> {
    let mut context = Context::new(text).map_err(|error| format!("'{}' {error}", excerpt(text)))?;
    context.cluster = cluster.map(Box::from);
    context.build().map_err(|error| error.to_string())
}

fn list(as_json: bool) -> Result<ExitCode> {
    let factories = Factory::linked();
    if as_json {
        output::json(&factories.iter().map(factory_value).collect())?;
        return Ok(ExitCode::SUCCESS);
    }
    for Factory { scheme, provider, options, .. } in &factories {
        output::line(format_args!("{scheme}:// ({provider})"))?;
        print_options(options)?;
    }
    output::line("all sources")?;
    print_options(Factory::COMMON_OPTIONS)?;
    Ok(ExitCode::SUCCESS)
}

fn print_options(options: &[OptionSpec]) -> Result<()> {
    let width = Style::of_stdout().width();
    let mut lines = options.iter().flat_map(|OptionSpec { name, default, doc }| {
        wrap(&format!("  {name:<11} "), &format!("{doc} [default: {default}]"), width)
    });
    lines.try_for_each(output::line)
}

fn candidate_value(candidate: &Candidate) -> Value {
    let node = candidate.node.map(|node| node.to_string());
    json!({ "address": candidate.addr.to_string(), "node": node })
}

fn factory_value(factory: &Factory) -> Value {
    let options = factory.options.iter().chain(Factory::COMMON_OPTIONS);
    let options =
        options.map(|it| json!({ "name": it.name, "default": it.default, "doc": it.doc }));
    let options: Value = options.collect();
    json!({ "scheme": factory.scheme, "provider": factory.provider, "options": options })
}
