//! Type-erased serde implementations, which avoid repeated monomorphisation.
//!
//! Derived serde code is generic, so every crate that reads or writes an operation as JSON would
//! compile it again, which takes minutes for the largest types.
//! [`compiled_once!`](crate::compiled_once) instantiates the derived code once, behind a
//! non-generic function, and implements `Serialize` and `Deserialize` on top of that.

#[doc(hidden)]
pub use erased_serde;

/// Implements `Serialize` and `Deserialize` for a type with `#[serde(remote = "Self")]` through
/// code that is compiled only in the type's own crate. Output and error messages are those of the
/// derived code.
#[macro_export]
macro_rules! compiled_once {
    ($type:ty) => {
        const _: () = {
            use $crate::erased_serde::erased_serde;

            struct Derived<'a>(&'a $type);

            impl serde::Serialize for Derived<'_> {
                fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                    <$type>::serialize(self.0, to)
                }
            }

            // Generic code is compiled where it is instantiated. These two non-generic functions
            // instantiate it here.
            #[inline(never)]
            fn written<'a>(value: &'a Derived<'a>) -> &'a dyn erased_serde::Serialize {
                value
            }

            #[inline(never)]
            fn read<'de>(
                from: &mut dyn erased_serde::Deserializer<'de>,
            ) -> Result<$type, erased_serde::Error> {
                <$type>::deserialize(from)
            }

            impl serde::Serialize for $type {
                fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                    erased_serde::serialize(written(&Derived(self)), to)
                }
            }

            impl<'de> serde::Deserialize<'de> for $type {
                fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    let mut from = <dyn erased_serde::Deserializer<'de>>::erase(from);
                    read(&mut from).map_err(serde::de::Error::custom)
                }
            }
        };
    };
}
