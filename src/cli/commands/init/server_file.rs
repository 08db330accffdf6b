//! The configuration file in a server's folder, as an operator may have edited it.

use super::plan::{CONFIG, Member};
use std::ops::Range;
use std::path::Path;
use toml::de::{DeTable, DeValue};

/// The maximum size of a file in bytes.
const FILE_BYTES: u64 = 1024 * 1024;

/// One setting of a file.
struct Setting {
    key: String,
    /// Its value, if that is a string.
    text: Option<String>,
    /// The bytes of the file from its key to the end of its value.
    span: Range<usize>,
}

pub(super) struct ServerFile {
    pub(super) member: Member,
    text: String,
    settings: Vec<Setting>,
}

fn settings_of(text: &str) -> Result<Vec<Setting>, String> {
    let table = DeTable::parse(text).map_err(|e| e.message().to_owned())?;
    let settings = table.get_ref().iter().map(|(key, value)| Setting {
        key: key.get_ref().to_string(),
        text: match value.get_ref() {
            DeValue::String(text) => Some(text.to_string()),
            _ => None,
        },
        span: key.span().start..value.span().end,
    });
    let mut settings = Vec::from_iter(settings);
    settings.sort_by_key(|setting| setting.span.start);
    Ok(settings)
}

fn text_of<'a>(settings: &'a [Setting], key: &str) -> Option<&'a str> {
    settings.iter().find(|setting| setting.key == key)?.text.as_deref()
}

/// Returns the host and the port at which others reach a listener.
fn address_of(settings: &[Setting], key: &str) -> Option<(String, u16)> {
    let advertised = text_of(settings, &format!("advertise-{key}"));
    let (host, port) = advertised.or(text_of(settings, key))?.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).into(), port.parse().ok()?))
}

impl ServerFile {
    pub(super) fn parse(id: u64, text: String) -> Result<Self, String> {
        let settings = settings_of(&text)?;
        let required = |key| address_of(&settings, key).ok_or(format!("it has no address `{key}`"));
        let (host, peer) = required("peer")?;
        let member = Member {
            id,
            host,
            zone: text_of(&settings, "zone").map(Into::into),
            http: required("http")?.1,
            peer,
            etcd: address_of(&settings, "etcd").map(|(_, port)| port),
        };
        Ok(Self { member, text, settings })
    }

    /// Reads the files of all servers in the directory of `init`, in the order of their ids.
    pub(super) fn read_all(dir: &Path) -> Result<Vec<Self>, String> {
        let mut files = Vec::new();
        for folder in dir.join("servers").read_dir().into_iter().flatten().flatten() {
            let id = folder.file_name().to_str().and_then(|name| name.parse().ok());
            let path = folder.path().join(CONFIG);
            let Some(id) = id.filter(|_| path.exists()) else { continue };
            let text = copycat_text::read_to_string(&path, FILE_BYTES).map_err(|e| e.to_string());
            let file = text.and_then(|text| Self::parse(id, text));
            files.push(file.map_err(|why| format!("{}: {why}", path.display()))?);
        }
        files.sort_by_key(|file| file.member.id);
        Ok(files)
    }

    /// Returns the value of a setting that is a string.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        text_of(&self.settings, key)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.settings.iter().any(|setting| setting.key == key)
    }

    /// Returns the lines of all settings but these.
    pub(super) fn lines_without(&self, keys: &[&str]) -> String {
        let others = self.settings.iter().filter(|setting| !keys.contains(&&*setting.key));
        others.map(|setting| format!("{}\n", &self.text[setting.span.clone()])).collect()
    }

    /// Returns the text with this setting in place of `bootstrap` or `join`, if that changes it.
    pub(super) fn with_members(&self, setting: &str) -> Option<String> {
        let old = self.settings.iter().find(|old| old.key == "bootstrap" || old.key == "join")?;
        let mut text = self.text.clone();
        text.replace_range(old.span.clone(), setting.trim_end());
        (text != self.text).then_some(text)
    }

    /// Returns the strings in a setting that is a list of hosts.
    pub(super) fn hosts(&self, key: &str) -> Vec<String> {
        let table = DeTable::parse(&self.text).map(toml::Spanned::into_inner).unwrap_or_default();
        let value =
            table.iter().find(|(name, _)| name.get_ref() == key).map(|(_, it)| it.get_ref());
        let texts: Vec<&str> = match value {
            Some(DeValue::Array(all)) => {
                all.iter().filter_map(|it| it.get_ref().as_str()).collect()
            }
            Some(DeValue::String(text)) => text.split(',').collect(),
            _ => Vec::new(),
        };
        texts.into_iter().map(|host| host.trim_matches(['[', ']', ' ']).into()).collect()
    }
}
