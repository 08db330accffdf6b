//! The macro behind the tables of [`tags`](super::tags).

use serde::de::{Deserialize, Error, SeqAccess};

/// Reads the next field of a variant.
pub(super) fn field<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(
    from: &mut A,
) -> Result<T, A::Error> {
    from.next_element()?.ok_or_else(|| Error::custom("a field is missing"))
}

/// Reads a variant in a stack frame of its own. Without optimization, a function has space for the
/// fields of all its variants, and nested commands would overflow the stack.
pub(super) fn apart<T>(read: impl FnOnce() -> T) -> T {
    read()
}

/// Gives the variants of an enum their tags, which a derived encoding would take from their order.
///
/// A row has one tag or two, the variant, and its fields in their stored order. A field `as` a
/// module is converted by that module's `wrap` and `unwrap`. The fields after a semicolon are not
/// stored, and are read as they stand there. The function after `else` reads the
/// second tags that no row has.
macro_rules! spellings {
    ($write:ident, $read:ident for $name:ident {
        $($tag:tt $($second:literal)? => $variant:ident
            $({ $($field:ident $(as $via:ident)?),* $(; $fixed:ident: $value:expr)? })?
            $(($inner:ident))?,)*
    } $(else $other:ident)?) => {
        fn $write<S: Serializer>(it: &$name, to: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeStructVariant;
            match it {
                $($name::$variant $({ $($field,)* .. })? $(($inner))? => {
                    let (name, variant) = (stringify!($name), stringify!($variant));
                    let (tag, second): (u8, &[u32]) = ($tag, &[$($second)?]);
                    let has_names = to.is_human_readable();
                    let mut to = to.serialize_struct_variant(name, tag.into(), variant, 0)?;
                    if let ([second], false) = (second, has_names) {
                        to.serialize_field("", second)?;
                    }
                    $($(
                        $(let $field = &$via::wrap($field);)?
                        to.serialize_field(stringify!($field), $field)?;
                    )*)?
                    $(to.serialize_field(stringify!($inner), $inner)?;)?
                    to.end()
                })*
            }
        }

        fn $read<'de, D: Deserializer<'de>>(from: D) -> Result<$name, D::Error> {
            use serde::de::{EnumAccess, Error, SeqAccess, VariantAccess, Visitor};
            use $crate::format::tag_macro::{apart, field};

            /// The reader of a variant, with its first tag once that is known.
            struct Variant(u32);

            impl<'de> Visitor<'de> for Variant {
                type Value = $name;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str(stringify!($name))
                }

                fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<$name, A::Error> {
                    let (tag, fields) = from.variant()?;
                    fields.tuple_variant(usize::MAX, Self(tag))
                }

                fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<$name, A::Error> {
                    let from = &mut from;
                    let second: u32 = if self.0 == EXTENDED.into() { field(from)? } else { 0 };
                    match (u8::try_from(self.0), second) {
                        $((Ok($tag), _) $(if second == $second)? => apart(|| Ok($name::$variant
                            $({
                                $($field: {
                                    let value = field(from)?;
                                    $(let value = $via::unwrap(value)?;)?
                                    value
                                },)*
                                $($fixed: $value)?
                            })?
                            $(({ let $inner = field(from)?; $inner }))?
                        )),)*
                        $((Ok(EXTENDED), _) if let Some(it) = $other(second, from)? => Ok(it),)?
                        _ => Err(Error::custom(concat!("an unknown kind of ", stringify!($name)))),
                    }
                }
            }

            from.deserialize_enum(stringify!($name), &[], Variant(0))
        }
    };
}

pub(super) use spellings;
