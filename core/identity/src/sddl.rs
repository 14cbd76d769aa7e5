//! Decides who can access a file or a pipe on Windows, from its security descriptor in text form (SDDL).
//!
//! The rules are those for Unix. The system and the administrators count as root.

/// Whether `owner` is `user` or root. Both are written as in SDDL: a SID, or its alias of two letters.
pub(crate) fn is_trusted(owner: &str, user: &str) -> bool {
    owner == user || ROOT.contains(&owner)
}

/// Returns an account other than `user` that can access a file with this owner and this list of permissions.
pub(crate) fn other_account<'a>(owner: &'a str, dacl: &'a str, user: &str) -> Option<&'a str> {
    if !is_trusted(owner, user) {
        return Some(owner);
    }
    if !dacl.starts_with("D:") || dacl.contains("NO_ACCESS_CONTROL") {
        return Some(EVERYONE);
    }
    dacl.split('(').filter_map(allowed_account).find(|account| {
        if owner == user {
            !is_trusted(account, user) && !is_harmless(account)
        } else {
            // Root may pass a file to a service, as it does on Unix by the group of the file.
            ALL_USERS.contains(account) || account.ends_with(DOMAIN_USERS_SUFFIX)
        }
    })
}

/// Returns the account of an entry such as `A;ID;FA;;;SY)`, if the entry allows anything.
fn allowed_account(entry: &str) -> Option<&str> {
    let mut fields = entry.trim_end_matches(')').split(';');
    let is_allowed = ["A", "OA", "XA", "ZA"].contains(&fields.next()?);
    fields.nth(4).filter(|_| is_allowed)
}

/// Whether the account stands for the owner, or for sandboxed apps, which also need the rights of their user.
fn is_harmless(account: &str) -> bool {
    ["AC", "CO", "OW", "S-1-3-4"].contains(&account) || account.starts_with("S-1-15-")
}

/// The system and the administrators.
const ROOT: [&str; 2] = ["SY", "BA"];
const EVERYONE: &str = "WD";
/// The groups that each user or guest of a machine or a domain is in.
const ALL_USERS: [&str; 9] = [EVERYONE, "AN", "AU", "BG", "BU", "DG", "DU", "IU", "NU"];
const DOMAIN_USERS_SUFFIX: &str = "-513";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_user_and_root_may_access_a_file() {
        let (user, other) = ("S-1-5-21-7-1001", "S-1-5-21-7-1002");
        for (owner, dacl, expected) in [
            (user, "D:P(A;;FA;;;OW)(A;;FA;;;S-1-5-21-7-1001)", None),
            (user, "D:AI(A;ID;FA;;;SY)(A;ID;FA;;;BA)(A;ID;FA;;;S-1-5-21-7-1001)", None),
            (user, "D:(D;;FA;;;WD)(A;;FR;;;AC)", None),
            (user, "D:AI(A;ID;FA;;;SY)(A;ID;0x1200a9;;;BU)", Some("BU")),
            (user, "D:(A;;FR;;;S-1-5-21-7-1002)", Some(other)),
            (user, "D:(XA;;FR;;;AU;(Member_of {SID(BA)}))", Some("AU")),
            (user, "D:NO_ACCESS_CONTROL", Some("WD")),
            (user, "", Some("WD")),
            (other, "D:P(A;;FA;;;S-1-5-21-7-1001)", Some(other)),
            ("BA", "D:P(A;;FA;;;OW)(A;;FR;;;S-1-5-21-7-1002)", None),
            ("BA", "D:AI(A;ID;FA;;;BA)(A;ID;0x1200a9;;;BU)", Some("BU")),
            ("SY", "D:(A;;FR;;;S-1-5-21-7-513)", Some("S-1-5-21-7-513")),
        ] {
            assert_eq!(other_account(owner, dacl, user), expected, "{owner} {dacl}");
        }
    }
}
