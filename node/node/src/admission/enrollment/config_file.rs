//! The file `node.toml` of a state directory, which operators may have edited.

use std::path;

use encoding_rs::UTF_8;
use rumormill_config::{Tls, Value};
use rumormill_transport_api::{Addr, NodeId};
use toml::de::{DeTable, DeValue};

use super::Setup;

/// The text of a configuration. It names no files of its directory, so the directory can be moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConfigFile(pub(super) String);

impl ConfigFile {
    /// Returns the configuration of a new node. An empty name is left out.
    pub(super) fn new(
        setup: &Setup,
        cluster: &str,
        preset: &str,
        name: &str,
        issuers: &[NodeId],
        join: &[Addr],
    ) -> Self {
        let text = |text: &str| Value::Text(text.into());
        let name = if name.is_empty() { String::new() } else { format!("name = {}\n", text(name)) };
        Self(format!(
            "# `rumormill node` reads this file. `rumormill config reference` lists all keys.\n\
             listen = {}\nadvertise = {}\njoin = {}\n\n\
             [node]\ncluster = {}\n{name}preset = {}\n\n[admission]\nissuers = {}\n{}",
            list(&setup.listen),
            list(&setup.advertise),
            list(join),
            text(cluster),
            text(preset),
            list(issuers),
            tls_section(&setup.tls).unwrap_or_default(),
        ))
    }

    pub(super) fn read(bytes: &[u8]) -> Self {
        Self(UTF_8.decode(bytes).0.into_owned())
    }

    /// Returns the text of a key, or the texts in its list; none if the file is not TOML.
    pub(super) fn texts(&self, key: &str) -> Vec<String> {
        let Ok(table) = DeTable::parse(&self.0) else { return Vec::new() };
        let root = DeValue::Table(table.into_inner());
        let value = key.split('.').try_fold(&root, |value, name| Some(value.get(name)?.get_ref()));
        match value {
            Some(DeValue::Array(items)) => {
                items.iter().filter_map(|item| item.get_ref().as_str()).map(Into::into).collect()
            }
            other => other.and_then(DeValue::as_str).map(Into::into).into_iter().collect(),
        }
    }

    /// Returns the file with the addresses that `setup` has, and with `join` before those that it lists.
    pub(super) fn updated(&self, setup: &Setup, join: &[Addr]) -> Self {
        let mut all = strings(join);
        let others: Vec<_> =
            self.texts("join").into_iter().filter(|it| !all.contains(it)).collect();
        all.extend(others);
        let mut file = self.clone();
        file.set_list("listen", &strings(&setup.listen));
        file.set_list("advertise", &strings(&setup.advertise));
        file.set_list("join", &all);
        // The result is no TOML if the file has that section already.
        let with_tls = file.0.clone() + &tls_section(&setup.tls).unwrap_or_default();
        if DeTable::parse(&with_tls).is_ok() { Self(with_tls) } else { file }
    }

    /// Replaces the value of a key above all sections, unless `items` is empty. All other text stays.
    fn set_list(&mut self, key: &str, items: &[String]) {
        if items.is_empty() || self.texts(key) == items {
            return;
        }
        let span =
            DeTable::parse(&self.0).map(|table| table.get_ref().get(key).map(|it| it.span()));
        match span {
            Ok(Some(span)) => self.0.replace_range(span, &list(items).to_string()),
            Ok(None) => self.0.insert_str(0, &format!("{key} = {}\n", list(items))),
            // The start of the node reports the error.
            Err(_) => (),
        }
    }
}

fn tls_section(tls: &Tls) -> Option<String> {
    let mut section = "\n[tls]\n".to_owned();
    for (key, file) in [("ca", &tls.ca), ("cert", &tls.cert), ("key", &tls.key)] {
        let file = path::absolute(file.as_ref()?).ok()?;
        section += &format!("{key} = {}\n", Value::Text(file.to_string_lossy().into()));
    }
    Some(format!("{section}names = {}\nrequired = {}\n", list(&tls.names), tls.required))
}

fn list(items: &[impl ToString]) -> Value {
    Value::List(items.iter().map(|item| Value::Text(item.to_string().into())).collect())
}

fn strings(addrs: &[Addr]) -> Vec<String> {
    addrs.iter().map(Addr::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_keeps_what_the_operator_has_written() {
        let file = ConfigFile::read(
            b"# mine\njoin = [\n 'mem://old', 'mem://new'] # seeds\nadvertise = ['mem://a']\nnode.cluster = 'c'\n",
        );
        let setup = Setup { listen: vec!["mem://b".parse().unwrap()], ..Setup::default() };
        let updated = file.updated(&setup, &["mem://new".parse().unwrap()]);
        let expected = "listen = [\"mem://b\"]\n# mine\njoin = [\"mem://new\", \"mem://old\"] # seeds\n\
                        advertise = ['mem://a']\nnode.cluster = 'c'\n";
        assert_eq!(updated.0, expected);
        assert_eq!(updated.texts("node.cluster"), ["c"]);
        let broken = ConfigFile::read(b"join = [");
        assert_eq!(broken.updated(&setup, &[]), broken);
    }

    #[test]
    fn an_update_adds_the_certificate_once() {
        let mut setup = Setup::default();
        [setup.tls.ca, setup.tls.cert, setup.tls.key] =
            ["ca", "cert", "key"].map(|it| Some(it.into()));
        let updated = ConfigFile::read(b"node.cluster = 'c'").updated(&setup, &[]);
        assert!(updated.texts("tls.cert")[0].ends_with("cert"));
        assert_eq!(updated.updated(&setup, &[]), updated);
    }

    #[test]
    fn a_file_in_utf16_is_updated() {
        let text = "\u{feff}listen = ['mem://a']\r\nnode.cluster = 'c'\r\n";
        let setup = Setup { listen: vec!["mem://b".parse().unwrap()], ..Setup::default() };
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<_> = text.encode_utf16().flat_map(unit).collect();
            let updated = ConfigFile::read(&bytes).updated(&setup, &[]);
            assert_eq!(updated.0, "listen = [\"mem://b\"]\r\nnode.cluster = 'c'\r\n");
        }
    }
}
