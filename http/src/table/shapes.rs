//! The schemas of the bodies of requests and responses.

use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;

/// A function that adds the named schemas of one type, and of those in it.
type AddSchemas = fn(&mut Vec<(String, RefOr<Schema>)>);

/// A schema, and the types that it refers to.
#[derive(Clone)]
pub(crate) struct Shape {
    pub(crate) schema: Value,
    pub(crate) types: Vec<AddSchemas>,
}

impl From<Value> for Shape {
    fn from(schema: Value) -> Self {
        Self { schema, types: Vec::new() }
    }
}

/// Returns the shape of a type's JSON.
pub(super) fn shape<T: ToSchema>() -> Shape {
    let add: AddSchemas = |schemas| {
        schemas.push((T::name().into(), T::schema()));
        T::schemas(schemas);
    };
    let schema = json!({ "$ref": format!("#/components/schemas/{}", T::name()) });
    Shape { schema, types: vec![add] }
}

pub(super) fn any_of<const N: usize>(shapes: [Shape; N]) -> Shape {
    let (schemas, types): (Vec<_>, Vec<_>) =
        shapes.map(|it| (it.schema, it.types)).into_iter().unzip();
    Shape { schema: json!({ "anyOf": schemas }), types: types.concat() }
}

pub(super) fn bytes() -> Shape {
    json!({ "type": "string", "format": "binary" }).into()
}

pub(super) fn text() -> Shape {
    json!({ "type": "string" }).into()
}
