//! Shapes of `POST /v1/documents`, and of an import.

pub(crate) use copycat_api::import::ImportResult;
use copycat_document::{Entry, Error, Format};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The format of a configuration file.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DocumentFormat {
    Json,
    Yaml,
    Toml,
    Env,
    Properties,
}

impl From<DocumentFormat> for Format {
    fn from(format: DocumentFormat) -> Self {
        match format {
            DocumentFormat::Json => Self::Json,
            DocumentFormat::Yaml => Self::Yaml,
            DocumentFormat::Toml => Self::Toml,
            DocumentFormat::Env => Self::Env,
            DocumentFormat::Properties => Self::Properties,
        }
    }
}

/// Request of `POST /v1/documents`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Document {
    pub(crate) format: DocumentFormat,
    pub(crate) text: String,
    /// True to check only the syntax, and get no keys.
    #[serde(default)]
    pub(crate) check: bool,
}

/// A key that a document has. Its name is relative.
#[derive(Serialize, ToSchema)]
pub(crate) struct DocumentKey {
    key: String,
    value: String,
    content_type: String,
}

/// The first error in a document.
#[derive(Serialize, ToSchema)]
pub(crate) struct DocumentError {
    /// Its line, from 1.
    line: u64,
    message: String,
}

/// Response of `POST /v1/documents`.
#[derive(Serialize, ToSchema)]
pub(crate) struct ParsedDocument {
    keys: Vec<DocumentKey>,
    /// Present if the document is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<DocumentError>,
}

impl From<Result<Vec<Entry>, Error>> for ParsedDocument {
    fn from(parsed: Result<Vec<Entry>, Error>) -> Self {
        let key = |it: Entry| DocumentKey {
            content_type: it.content_type.into(),
            key: it.name,
            value: it.value,
        };
        match parsed {
            Ok(entries) => Self { keys: entries.into_iter().map(key).collect(), error: None },
            Err(Error { line, message }) => {
                Self { keys: Vec::new(), error: Some(DocumentError { line: line as u64, message }) }
            }
        }
    }
}
