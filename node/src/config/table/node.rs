//! The keys of a node before all sections, and of `[node]`, `[admission]` and `[leave]`.

use super::{DAY, MS, OFF, S, YEAR, duration, list, set};
use crate::config::{
    Preset,
    draft::{Draft, OpenAdmission},
    key::{Key, keys},
    rule::{
        Letters, ListOf, NoDefault, OneOf, OrKeyword, Secrets, Text, address, file, node, source,
    },
    tags::Tags,
};

pub(in crate::config) const TOP: &[Key<Draft>] = keys! {
    Draft:
    "listen", Restart list(address()), |c| c.listen,
        "The addresses at which the node accepts conns, over any transports. Empty: it only dials.";
    "advertise", Live ListOf { max: rumormill_gossip::MAX_ADDRESSES, ..list(address()) }, |c| c.advertise,
        "The addresses that the node advertises, best first. Empty: those of `listen`; 0.0.0.0 and [::] stand for up to 8 addresses of the machine, and change with them.";
    "join", Live list(address()), |c| c.join,
        "The addresses of members to join. One that replies is enough, and the node ignores its own. Empty: other nodes join this one.";
    "discover", Live list(source()), |c| c.settings.discover,
        "Sources of further addresses to join: file://PATH, exec://PROGRAM, srv://NAME, kubernetes://LABEL=VALUE or mdns://. `rumormill discover` lists their options. What they find is dialled only if [reach] allows it.";
    "admission", Live NoDefault(OneOf(&[("open", OpenAdmission)])), |c| c.admission.open,
        "Which nodes may be members; there is no default. \"open\": all that know the cluster's name, for tests and trusted networks. Otherwise set admission.secret_file, admission.nodes or admission.issuers.";
};

pub(in crate::config) const NODE: &[Key<Draft>] = keys! {
    Draft:
    "node.cluster", Restart CLUSTER, |c| c.node.cluster,
        "The cluster's name; there is no default. No other cluster may have it, or the two may merge when addresses are reused.";
    "node.name", Live NAME, |c| c.node.name,
        "The name of the node, for people. Empty: none.";
    "node.identity", Restart OrKeyword(OFF, file("the path of a key's file", "/etc/rumormill/node.key")), |c| c.node.identity,
        "The file of the node's key, which `rumormill keygen` makes; only its owner may read it. \"off\": a fresh key at each start, which makes it a new node each time.";
    "node.ticket", Restart OrKeyword(OFF, file("the path of a ticket's file", "/etc/rumormill/node.ticket")), |c| c.node.ticket,
        "The file of the node's ticket, signed by a key of the cluster for the key of node.identity; or the ticket itself, as text. A name in it is the node's name.";
    "node.state_dir", Restart OrKeyword(OFF, file("the path of a directory", "/var/lib/rumormill")), |c| c.settings.state_dir,
        "The directory in which the node keeps what it needs for its next start. Its files node.key, node.ticket and issuer.key are the defaults of node.identity, node.ticket and admission.issuer_key. The first start creates the key.";
    "node.ticket_lifetime", Live duration(S.saturating_mul(10), YEAR.saturating_mul(10)), |c| c.settings.ticket_lifetime,
        "For how long the tickets that this node issues are valid. A node renews its ticket when half of this time is left.";
    "node.metadata", Live METADATA, |c| c.node.metadata,
        "Data for applications, which all members receive.";
    "node.tags", Live Tags, |c| c.settings.tags,
        "What the node says about itself, so that selectors find it, as in `rumormill members --tag role=search`. The environment and flags add to the tags of the file.";
    "node.preset", Restart OneOf(PRESETS), |c| c.node.preset,
        "The kind of network, which sets defaults: \"lan\" for a data centre, \"wan\" for several continents, \"satellite\" for round trips of more than half a second, \"local\" for one machine.";
};

pub(in crate::config) const ADMISSION: &[Key<Draft>] = keys! {
    Draft:
    "admission.secrets", Live Secrets, |c| c.settings.secrets,
        "Secrets from `rumormill secret`: a node that has one of them may be a member. This node uses the first. The variable RUMORMILL_SECRET sets this, too. Only a fingerprint is ever shown.";
    "admission.secret_file", Live NoDefault(file("the path of a file", "/etc/rumormill/secret")), |c| c.settings.secret_file,
        "A file with such secrets, one in each line. It is read again at every reload.";
    "admission.nodes", Live NoDefault(set(node())), |c| c.admission.nodes,
        "The ids of the nodes that may be members.";
    "admission.issuers", Live NoDefault(set(node())), |c| c.admission.issuers,
        "The ids of the keys that sign tickets. A node with a valid ticket may be a member. List two keys while one replaces the other.";
    "admission.revocations", Live NoDefault(list(file("the path of a file", "/etc/rumormill/revoked"))), |c| c.admission.revocations,
        "Files with lists of revoked tickets, signed by an issuer. They are read again at every reload, and passed on to all members.";
    "admission.issuer_key", Live NoDefault(file("the path of a key's file", "/etc/rumormill/issuer.key")), |c| c.settings.issuer_key,
        "The file of an issuer's key. With it this node issues its own ticket, and invites, renews and removes members.";
};

pub(in crate::config) const LEAVE: &[Key<Draft>] = keys! {
    Draft:
    "leave.deadline", Live duration(MS, DAY), |c| c.leave.deadline,
        "How long a leave may take: members confirm it, and queued messages are sent.";
};

pub(in crate::config) const PRESETS: &[(&str, Preset)] = &[
    ("lan", Preset::Lan),
    ("wan", Preset::Wan),
    ("satellite", Preset::Satellite),
    ("local", Preset::Local),
];

const CLUSTER: Text = Text { min: 1, max: 255, letters: Letters::Printable };
const NAME: Text = Text { min: 0, max: rumormill_gossip::MAX_NAME, letters: Letters::Printable };
const METADATA: Text = Text { min: 0, max: rumormill_gossip::MAX_METADATA, letters: Letters::Any };
