//! The file that a template is rendered to.

use crate::cli::output::{destination, out};
use crate::cli::{Failure, platform};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// The number of symbolic links that are followed.
const LINKS: usize = 40;

pub(in crate::cli) struct Rendered {
    path: PathBuf,
    /// The given name from its first dot on. A draft has it too, since a check may go by it.
    extension: OsString,
    /// The permissions that the user has chosen.
    mode: Option<u32>,
    /// An empty file that exists from before a change until the command has succeeded, so that a
    /// restart does not lose a reload. `None` if there is no command.
    marker: Option<PathBuf>,
}

/// The next text of a file. It is deleted unless it is published.
pub(in crate::cli) struct Draft<'a> {
    pub(in crate::cli) path: PathBuf,
    of: &'a Rendered,
}

impl Draft<'_> {
    /// Replaces the file atomically.
    pub(in crate::cli) fn publish(self) -> Result<(), Failure> {
        let marker = self.of.marker.as_ref().filter(|marker| !marker.exists());
        let marked = marker.map_or(Ok(()), |marker| File::create_new(marker).map(drop));
        let published = marked.and_then(|()| destination::publish(&self.path, &self.of.path, true));
        published.map_err(|e| self.of.unwritten(&e))
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Rendered {
    pub(in crate::cli) fn new(
        to: &Path,
        template: &Path,
        mode: Option<u32>,
        reloads: bool,
    ) -> Result<Self, Failure> {
        // The target of a link is replaced, not the link, even if the target does not exist yet.
        let mut path = to.to_owned();
        for _ in 0..LINKS {
            let Ok(target) = fs::read_link(&path) else { break };
            path = path.with_file_name("").join(target);
        }
        let path = fs::canonicalize(&path).unwrap_or(path);
        let is_template = fs::canonicalize(template).is_ok_and(|template| template == path);
        if is_template || path.is_symlink() || to.exists() && !to.is_file() {
            let text = "--to must name a regular file other than the template";
            return Err(Failure::with_code(text, 2));
        }
        // The name itself might match a pattern by which a server includes files.
        let hash = crc32c::crc32c(path.file_name().unwrap_or_default().as_bytes());
        let marker = reloads.then(|| path.with_file_name(format!(".copycat-{hash:08x}.pending")));
        let name = to.file_name().unwrap_or_default().as_bytes();
        let dot = name.iter().position(|&byte| byte == b'.').unwrap_or(name.len());
        Ok(Self { path, extension: OsStr::from_bytes(&name[dot..]).into(), mode, marker })
    }

    /// Returns true if the command has not succeeded since the file changed.
    pub(in crate::cli) fn awaits_reload(&self) -> bool {
        self.marker.as_ref().is_some_and(|marker| marker.exists())
    }

    /// Records that the command has succeeded. If that fails, the next start runs it once more.
    pub(in crate::cli) fn reloaded(&self) {
        let _ = self.marker.as_ref().map(fs::remove_file);
    }

    /// Writes a text beside the file, unless the file has this text and mode.
    pub(in crate::cli) fn draft(&self, text: &str) -> Result<Option<Draft<'_>>, Failure> {
        let has_mode =
            |mode| fs::metadata(&self.path).is_ok_and(|metadata| metadata.mode() & 0o7777 == mode);
        if fs::read(&self.path).is_ok_and(|there| there == text.as_bytes())
            && self.mode.is_none_or(has_mode)
        {
            return Ok(None);
        }
        let random = getrandom::u32().map_err(Failure::new)?;
        let mut name = OsString::from(format!(".copycat-{random:08x}"));
        name.push(&self.extension);
        let path = self.path.with_file_name(name);
        // A check may change its directory.
        let draft = Draft { path: std::path::absolute(&path).unwrap_or(path), of: self };
        self.fill(&draft.path, text).map(|()| Some(draft)).map_err(|e| self.unwritten(&e))
    }

    fn unwritten(&self, error: &io::Error) -> Failure {
        Failure::new(format!("cannot write {}: {error}", self.path.display()))
    }

    fn fill(&self, draft: &Path, text: &str) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let old = fs::metadata(&self.path).ok();
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(draft)?;
        file.write_all(text.as_bytes())?;
        if let Some(old) = &old {
            self.inherit(&file, old)?;
        }
        if let Some(mode) = self.mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        file.sync_all()
    }

    /// Gives the draft the access rights of the old file, or warns. Only root can give a file away,
    /// and some file systems have no owners.
    fn inherit(&self, draft: &File, old: &Metadata) -> io::Result<()> {
        let _ = fchown(draft, None, Some(old.gid()));
        let _ = fchown(draft, Some(old.uid()), None);
        platform::copy_attributes(&self.path, draft);
        // Another group gets no more than everybody has.
        let others = old.mode() & 0o7;
        let group = if draft.metadata()?.gid() == old.gid() { 0o7 } else { others };
        let mode = self.mode.unwrap_or(old.mode() & (0o7707 | group << 3));
        let _ = draft.set_permissions(Permissions::from_mode(mode));
        let [old, new] = [old, &draft.metadata()?].map(|it| {
            format!("{}:{} {:o}", it.uid(), it.gid(), self.mode.unwrap_or(it.mode() & 0o7777))
        });
        if old != new {
            let shown_path = self.path.display();
            out::note(format_args!(
                "warning: {shown_path} cannot keep its owner, group and mode: {old} becomes {new}"
            ));
        }
        Ok(())
    }
}
