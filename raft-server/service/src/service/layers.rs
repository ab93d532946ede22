//! How a part reaches the parts below it.

/// Makes the fields of a layer readable as fields of the type that holds the layer: `self.auth` for `self.local.auth`.
macro_rules! built_on {
    ($holder:ident.$field:ident: $layer:ty) => {
        impl std::ops::Deref for $holder {
            type Target = $layer;

            fn deref(&self) -> &$layer {
                &self.$field
            }
        }
    };
}

pub(super) use built_on;
