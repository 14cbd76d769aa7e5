//! Reads and restricts who can access a file or a pipe on Windows.

use std::{
    fs::File,
    io,
    os::windows::io::{AsHandle, AsRawHandle},
};

use windows_permissions::{
    LocalBox, SecurityDescriptor,
    constants::{SeObjectType, SecurityInformation},
    utilities::current_process_sid,
    wrappers::{
        ConvertSecurityDescriptorToStringSecurityDescriptor, GetSecurityInfo, SetSecurityInfo,
    },
};
use winx::file::{AccessMode, Flags, ShareMode, reopen_file};

use crate::sddl;

/// Returns the name of an account other than this user, the system and the administrators that can access `file`.
/// A pipe or a console has none.
///
/// # Errors
/// If the system does not show the permissions.
pub fn other_account(file: &File) -> io::Result<Option<String>> {
    if !is_on_disk(file)? {
        return Ok(None);
    }
    let parts = SecurityInformation::Owner | SecurityInformation::Dacl;
    let descriptor = GetSecurityInfo(file, SeObjectType::SE_FILE_OBJECT, parts)?;
    // As text, since the crate's own accessors panic at a missing list or an unknown entry.
    let dacl = text_of(&descriptor, SecurityInformation::Dacl)?;
    Ok(sddl::other_account(&owner_of(&descriptor)?, &dacl, &user()?).map(account_name))
}

/// Returns the name of the owner of a pipe, unless that is this user, the system or the administrators.
///
/// # Errors
/// If the system does not show the owner.
pub fn other_owner(pipe: &impl AsRawHandle) -> io::Result<Option<String>> {
    let descriptor =
        GetSecurityInfo(pipe, SeObjectType::SE_KERNEL_OBJECT, SecurityInformation::Owner)?;
    let owner = owner_of(&descriptor)?;
    let is_trusted = sddl::is_trusted(&owner, &user()?) || owner == OWNER_UNDER_WINE;
    Ok((!is_trusted).then(|| account_name(&owner)))
}

/// Replaces the permissions of `file` by all rights for its owner and this user. Does nothing to a pipe or a console.
///
/// # Errors
/// If this user may not change them, or the volume has none.
pub fn restrict_to_owner(file: &File) -> io::Result<()> {
    if !is_on_disk(file)? {
        return Ok(());
    }
    // A file from an elevated prompt belongs to the administrators, whose rights the user lacks in an ordinary one.
    let descriptor: LocalBox<SecurityDescriptor> =
        format!("D:P(A;;FA;;;S-1-3-4)(A;;FA;;;{})", user()?).parse()?;
    // A handle for writing lacks the right to change permissions.
    let access = AccessMode::READ_CONTROL | AccessMode::WRITE_DAC;
    let mut handle = reopen_file(file.as_handle(), access, ShareMode::all(), Flags::empty())?;
    SetSecurityInfo(
        &mut handle,
        // For `SE_FILE_OBJECT`, wine adds the permissions of the folder again.
        SeObjectType::SE_KERNEL_OBJECT,
        SecurityInformation::Dacl | SecurityInformation::ProtectedDacl,
        None,
        None,
        descriptor.dacl(),
        None,
    )?;
    // FAT accepts the call, and stores nothing.
    match other_account(file)? {
        None => Ok(()),
        Some(account) => Err(io::Error::other(format!(
            "it stays open to {account}; choose a folder of this user on an NTFS volume"
        ))),
    }
}

fn is_on_disk(file: &File) -> io::Result<bool> {
    Ok(winx::winapi_util::file::typ(file)?.is_disk())
}

/// Returns the user of this process as SDDL writes it, which is an alias for some.
fn user() -> io::Result<String> {
    let descriptor: LocalBox<SecurityDescriptor> =
        format!("O:{}", &*current_process_sid()?).parse()?;
    owner_of(&descriptor)
}

fn owner_of(descriptor: &SecurityDescriptor) -> io::Result<String> {
    Ok(text_of(descriptor, SecurityInformation::Owner)?.trim_start_matches("O:").into())
}

fn text_of(descriptor: &SecurityDescriptor, part: SecurityInformation) -> io::Result<String> {
    let text = ConvertSecurityDescriptorToStringSecurityDescriptor(descriptor, part)?;
    Ok(text.to_string_lossy().into_owned())
}

/// Returns the name of an account that is written as in SDDL, or that text if it has none.
fn account_name(account: &str) -> String {
    let look_up = || {
        let descriptor: LocalBox<SecurityDescriptor> = format!("O:{account}").parse().ok()?;
        windows_permissions::wrappers::LookupAccountSid(descriptor.owner()?).ok()
    };
    look_up().map_or_else(|| account.into(), |(name, _)| name.to_string_lossy().into_owned())
}

/// The owner of each pipe under wine, which has one user. No installation of Windows has the machine id 0-0-0.
const OWNER_UNDER_WINE: &str = "S-1-5-21-0-0-0-513";
