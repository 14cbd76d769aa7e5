//! `rumormill transports`: lists the transports of this build.

use std::process::ExitCode;

use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_transport_api::{Caps, Delivery, End, Factory, OptionSpec, with_causes};
use serde_json::{Value, json};

use crate::{
    Error, Result,
    output::{
        self,
        columns::{Style, align, wrap},
        quantity,
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The MESSAGE column shows the default maximum size of a message. END says how a connection closes: each direction by
itself (half), both at once (whole), or without notice (none). SECURE transports encrypt and authenticate by
themselves, and LOCAL ones stay on this machine.

Example: rumormill transports --why quic")]
pub(crate) struct Args {
    /// Explain why this build has the transport or not, and exit with 1 if not
    #[arg(long, value_name = "NAME")]
    why: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let registry = Registry::linked()?;
    match &args.why {
        Some(name) => explain(&registry, name, args.json),
        None => list(&registry, args.json),
    }
}

fn list(registry: &Registry, as_json: bool) -> Result<ExitCode> {
    if as_json {
        output::json(&registry.factories().map(as_value).collect())?
    } else {
        let head = HEADLINE.map(String::from).to_vec();
        let style = Style::of_stdout();
        let rows = registry.factories().map(|factory| row(factory, style));
        let rows: Vec<_> = [head].into_iter().chain(rows).collect();
        align(&rows, HEADLINE.len()).iter().try_for_each(output::line)?;
        registry.factories().try_for_each(options)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn explain(registry: &Registry, name: &str, as_json: bool) -> Result<ExitCode> {
    let (is_linked, why) = match registry.transport(name) {
        Err(error @ (RegistryError::OtherSystem { .. } | RegistryError::Unknown { .. })) => {
            (false, with_causes(&Error::from(error)))
        }
        // Whether it can be built depends on its settings, for instance on an identity.
        Ok(_) | Err(_) => (true, linked(registry, name)),
    };
    if as_json {
        output::json(&json!({ "name": name, "linked": is_linked, "why": why }))?
    } else {
        output::line(why)?
    }
    Ok(if is_linked { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn linked(registry: &Registry, name: &str) -> String {
    let provider = registry.factories().find(|factory| factory.scheme == name);
    let provider = provider.map_or("", |factory| factory.provider);
    format!("{provider} provides {name}://")
}

fn row(factory: &Factory, style: Style) -> Vec<String> {
    let Caps { delivery, max_message, end, secure, local_only, .. } = factory.caps;
    vec![
        factory.scheme.into(),
        delivery_text(delivery).into(),
        quantity::size_text(max_message),
        end_text(end).into(),
        yes_or_no(secure).into(),
        yes_or_no(local_only).into(),
        style.text(factory.provider, style.width().saturating_sub(WIDTH_BEFORE_PROVIDER)),
    ]
}

fn options(factory: &Factory) -> Result<()> {
    if factory.options.is_empty() {
        return Ok(());
    }
    output::line(format_args!("\n{} options, as in {0}://…?option=value:", factory.scheme))?;
    // The empty cell indents the row, and the bar keeps the space before the doc.
    let cells = |spec: &OptionSpec| ["", spec.name, spec.default, "|"].map(String::from).to_vec();
    let rows = align(&factory.options.iter().map(cells).collect::<Vec<_>>(), 4);
    let width = Style::of_stdout().width();
    let lines = factory.options.iter().zip(rows);
    let mut lines = lines.flat_map(|(spec, row)| wrap(row.trim_end_matches('|'), spec.doc, width));
    lines.try_for_each(output::line)
}

fn as_value(factory: &Factory) -> Value {
    let Factory { scheme, provider, caps, options, .. } = factory;
    json!({
        "scheme": scheme,
        "provider": provider,
        "delivery": delivery_text(caps.delivery),
        "max_message_bytes": caps.max_message,
        "packet_bytes": caps.packet,
        "end": end_text(caps.end),
        "secure": caps.secure,
        "post_quantum": caps.post_quantum,
        "local_only": caps.local_only,
        "tells_cuts": caps.tells_cuts,
        "options": options.iter().map(option_value).collect::<Value>(),
    })
}

fn option_value(spec: &OptionSpec) -> Value {
    json!({ "name": spec.name, "default": spec.default, "doc": spec.doc })
}

fn delivery_text(delivery: Delivery) -> &'static str {
    match delivery {
        Delivery::Datagram => "datagram",
        Delivery::Stream => "stream",
    }
}

fn end_text(end: End) -> &'static str {
    match end {
        End::None => "none",
        End::Whole => "whole",
        End::Half => "half",
    }
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

const HEADLINE: [&str; 7] = ["SCHEME", "DELIVERY", "MESSAGE", "END", "SECURE", "LOCAL", "PROVIDER"];
/// The columns of a line before the provider.
const WIDTH_BEFORE_PROVIDER: usize = 49;
