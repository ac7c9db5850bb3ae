//! Enums that are strings in JSON.

/// Defines an enum with one string for each variant, and a variant `Other` for unknown strings. The
/// doc comments become the description of its schema.
macro_rules! string_enum {
    (
        $(#[doc = $doc:literal])+
        $name:ident { $($(#[doc = $about:literal])+ $variant:ident = $text:literal,)+ }
    ) => {
        $(#[doc = $doc])+
        #[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
        #[serde(from = "String")]
        pub enum $name {
            $($(#[doc = $about])+ $variant,)+
            /// An unknown value, for example from a newer server. Empty if the field was missing.
            Other(String),
        }

        impl $name {
            /// The JSON strings of all variants except `Other`.
            pub const NAMES: &[&str] = &[$($text,)+];

            /// Returns the JSON string.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Other(text) => text,
                }
            }

            #[cfg(feature = "openapi")]
            pub(crate) fn schema() -> utoipa::openapi::Object {
                let about = concat!($($doc,)+ "\n", $("\n- `", $text, "`:", $($about,)+)+);
                $crate::schema::one_of(about.trim(), Self::NAMES)
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::Other(String::new())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                match text.as_str() {
                    $($text => Self::$variant,)+
                    _ => Self::Other(text),
                }
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

pub(crate) use string_enum;
