//! Deprecated aliases for renamed methods.
//!
//! Renamed types and free functions are instead re-exported under their former names.

/// Defines the method `$old`, which forwards to `$new`.
macro_rules! alias {
    (fn $($rest:tt)+) => { alias!([] [] $($rest)+); };
    (const fn $($rest:tt)+) => { alias!([const] [] $($rest)+); };
    (async fn $($rest:tt)+) => { alias!([async] [await] $($rest)+); };
    (
        [$($qualifier:tt)?] [$($await:tt)?]
        $old:ident => $new:ident $([$($generics:tt)+])? ($($arg:ident: $type:ty),*) $(-> $result:ty)?
    ) => {
        #[doc(hidden)]
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub $($qualifier)? fn $old $(<$($generics)+>)? ($($arg: $type),*) $(-> $result)? {
            Self::$new($($arg),*) $(.$await)?
        }
    };
}

mod config;
mod convert;
mod cosmos;
mod model;
mod ops;
mod postgres;
mod relay;
mod router;
mod sink;
mod sqlserver;
mod token;
