//! The encryption of backups, in the format of age.

use super::Failure;
use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile};
use copycat_backup::Chunks;
use copycat_backup::archive::{Cipher, is_encrypted};
use std::cell::RefCell;
use std::fmt;
use std::io::ErrorKind::{InvalidData, InvalidInput};
use std::io::{self, Error, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// The bytes that are encrypted at a time.
const STEP: u64 = 256 << 10;
/// The maximum size of a file with identities in bytes.
const FILE_BYTES: u64 = 1 << 20;

/// A public key of either kind.
#[derive(Clone)]
pub(in crate::cli) struct Recipient {
    pub(in crate::cli) text: String,
    key: Arc<dyn age::Recipient + Send + Sync>,
}

#[expect(deprecated, reason = "`age-keygen` makes classic keys, unless it is given -pq")]
fn recipient(text: &str) -> Option<Recipient> {
    let key: Arc<dyn age::Recipient + Send + Sync> = match text.parse::<age::x25519::Recipient>() {
        Ok(classic) => Arc::new(classic),
        Err(_) => Arc::new(text.parse::<age::pq::Recipient>().ok()?),
    };
    Some(Recipient { text: text.to_owned(), key })
}

/// The parser of a public key. Its error does not repeat the text, which may be a secret key.
#[derive(Clone)]
pub(in crate::cli) struct RecipientParser;

impl clap::builder::TypedValueParser for RecipientParser {
    type Value = Recipient;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<Recipient, clap::Error> {
        recipient(value.to_string_lossy().trim()).ok_or_else(|| {
            let flag = arg.and_then(clap::Arg::get_long).unwrap_or_default();
            let text =
                format!("--{flag}: give a public key age1…, as `age-keygen -y FILE` prints it");
            command.clone().error(clap::error::ErrorKind::ValueValidation, text)
        })
    }
}

/// The public keys, any of whose identities can read a file.
pub(in crate::cli) struct Recipients(Vec<Recipient>);

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recipients")
    }
}

impl Recipients {
    /// Checks that the keys of a flag can share a file. Returns `None` if there are none.
    pub(in crate::cli) fn of(keys: &[Recipient], flag: &str) -> Result<Option<Self>, Failure> {
        let all = (!keys.is_empty()).then(|| Self(keys.into()));
        let tried = all.as_ref().map(|it| it.wrap(io::sink())).transpose();
        tried.map(|_| all).map_err(|e| Failure::with_code(format!("{flag}: {e}"), 2))
    }

    /// Returns a writer that encrypts. It must be finished.
    pub(in crate::cli) fn wrap<W: Write>(&self, to: W) -> io::Result<age::stream::StreamWriter<W>> {
        let all = self.0.iter().map(|it| &*it.key as &dyn age::Recipient);
        Encryptor::with_recipients(all).map_err(Error::other)?.wrap_output(to)
    }
}

/// Bytes that a writer owns and another part takes.
#[derive(Clone, Default)]
struct Written(Rc<RefCell<Vec<u8>>>);

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Cipher for Recipients {
    fn apply<'a>(&self, mut from: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
        let written = Written::default();
        let mut writer = Some(self.wrap(written.clone())?);
        Ok(Box::new(Chunks::new(move || {
            if let Some(open) = &mut writer
                && io::copy(&mut from.by_ref().take(STEP), open)? < STEP
            {
                writer.take().map(age::stream::StreamWriter::finish).transpose()?;
            }
            Ok(written.0.take())
        })))
    }
}

/// The secret keys of a command, and the flag that gives them.
pub(in crate::cli) struct Identities(Vec<Box<dyn Identity + Send + Sync>>, &'static str);

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identities")
    }
}

impl Identities {
    pub(in crate::cli) fn read(files: &[PathBuf], flag: &'static str) -> Result<Self, Failure> {
        let mut all = Vec::new();
        for path in files {
            let name = path.to_string_lossy();
            // The key itself may stand in the place of its file.
            let name = if name.contains("AGE-SECRET-KEY-") { "takes a file".into() } else { name };
            let wrong =
                |why: &dyn fmt::Display| Failure::with_code(format!("{flag} {name}: {why}"), 2);
            let text = copycat_text::read_to_string(path, FILE_BYTES).map_err(|e| wrong(&e))?;
            let lines = Vec::from_iter(text.lines().map(str::trim)).join("\n");
            let file = IdentityFile::from_buffer(lines.as_bytes()).ok();
            let keys = file.and_then(|it| it.into_identities().ok()).filter(|it| !it.is_empty());
            all.extend(keys.ok_or_else(|| {
                wrong(&"give a file with lines AGE-SECRET-KEY-1…, as `age-keygen` writes it")
            })?);
        }
        Ok(Self(all, flag))
    }

    pub(in crate::cli) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a stream is encrypted, and a reader of its plain bytes.
    pub(in crate::cli) fn open<'a>(
        &self,
        from: impl Read + 'a,
    ) -> io::Result<(bool, Box<dyn Read + 'a>)> {
        let (is_encrypted, from) = is_encrypted(from)?;
        if !is_encrypted {
            return Ok((false, from));
        }
        let Self(keys, flag) = self;
        let from = io::BufReader::with_capacity(1 << 18, from);
        let all = keys.iter().map(|it| &**it as &dyn Identity);
        let (kind, why) = match Decryptor::new_buffered(from).and_then(|it| it.decrypt(all)) {
            Ok(plain) => return Ok((true, Box::new(Plain(plain)))),
            Err(DecryptError::NoMatchingKeys) if keys.is_empty() => {
                (InvalidInput, format!("it is encrypted with age: give its key with {flag} FILE"))
            }
            Err(DecryptError::NoMatchingKeys) => (
                InvalidInput,
                format!("the key is wrong: it is encrypted for no identity of {flag}"),
            ),
            Err(DecryptError::Io(e)) => return Err(damaged(e)),
            Err(_) => {
                return Err(Error::new(
                    InvalidData,
                    Damage("its encrypted header is invalid".into()),
                ));
            }
        };
        Err(Error::new(kind, why))
    }
}

impl Cipher for Identities {
    fn apply<'a>(&self, from: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
        Ok(self.open(from)?.1)
    }
}

/// The cause of an error of an encrypted stream whose bytes are wrong or incomplete.
#[derive(Debug)]
struct Damage(String);

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "it is damaged: {}", self.0)
    }
}

impl std::error::Error for Damage {}

/// Returns whether an error says that an encrypted stream is damaged.
pub(in crate::cli) fn is_damage(error: &Error) -> bool {
    error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<Damage>)
}

fn damaged(error: Error) -> Error {
    match error.kind() {
        kind @ (InvalidData | ErrorKind::UnexpectedEof) => {
            Error::new(kind, Damage(error.to_string()))
        }
        _ => error,
    }
}

/// A decrypting reader whose errors name damage as such.
struct Plain<R>(R);

impl<R: Read> Read for Plain<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(damaged)
    }
}
