//! The random steps of the model.

use super::{Host, ISSUERS, MEMBERS};

/// A command, and the fault that one machine has meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) issuer: Host,
    pub(super) member: Host,
    pub(super) command: Command,
    pub(super) victim: Host,
    pub(super) fault: Fault,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Command {
    Backup,
    Cancel,
    CancelAll,
    Invite,
    /// The member uses a new invitation, or an earlier one.
    Join {
        before: Before,
        name: Option<&'static str>,
        is_new: bool,
    },
    Remove,
    RestartIssuer,
    RestartMember,
    /// The issuer starts from its last backup.
    Restore,
}

/// What has happened to a machine before it uses an invitation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Before {
    CloneOf(Host),
    LostTicket,
    Nothing,
    Reset,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The clock is wrong by these seconds.
    Clock(i64),
    /// The machine crashes after so many polls of its command, or so many milliseconds of another one's.
    Crash(u64),
    /// This file cannot be written.
    FullDisk(&'static str),
    None,
}

/// The state of SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Step {
    /// The machine on which the command runs.
    pub(super) fn actor(self) -> Host {
        match self.command {
            Command::Join { .. } | Command::RestartMember => self.member,
            _ => self.issuer,
        }
    }
}

impl Random {
    pub(super) fn step(&mut self) -> Step {
        let issuer = self.pick(&ISSUERS);
        let member = self.pick(&MEMBERS);
        let command = self.command();
        // A restore needs the other nodes to run.
        let is_restore = matches!(command, Command::Restore);
        let victim = if is_restore { issuer } else { self.pick(&[issuer, issuer, member]) };
        Step { issuer, member, command, victim, fault: self.fault(victim) }
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        items[((mixed ^ (mixed >> 31)) % items.len() as u64) as usize].clone()
    }

    fn command(&mut self) -> Command {
        let clone = Before::CloneOf(self.pick(&MEMBERS));
        let before = self.pick(&[clone, clone, Before::LostTicket, Before::Nothing, Before::Reset]);
        let name = self.pick(&[None, None, Some("db"), Some("web"), Some(""), Some("b")]);
        let join = |is_new| Command::Join { before, name, is_new };
        let rare = self.pick(&[Command::Backup, Command::CancelAll, Command::Invite]);
        let restart = self.pick(&[Command::RestartIssuer, Command::RestartMember]);
        self.pick(&[
            rare,
            Command::Cancel,
            join(false),
            join(true),
            join(true),
            join(true),
            Command::Remove,
            Command::Remove,
            restart,
            Command::Restore,
        ])
    }

    fn fault(&mut self, victim: Host) -> Fault {
        let clock = Fault::Clock(self.pick(&[YEAR, -YEAR]));
        let crash = Fault::Crash(self.pick(&[1, 2, 3, 4, 6, 8, 10, 12, 14, 16, 50]));
        let files: &[_] = if ISSUERS.contains(&victim) {
            &["revocations.tmp", "journal", "issuer.key.issued"]
        } else {
            &[
                "revocations.tmp",
                "node.key.new.tmp",
                "node.key.tmp",
                "node.ticket.tmp",
                "node.toml.tmp",
            ]
        };
        let disk = Fault::FullDisk(self.pick(files));
        self.pick(&[clock, crash, disk, Fault::None])
    }
}

const YEAR: i64 = 365 * 86_400;
