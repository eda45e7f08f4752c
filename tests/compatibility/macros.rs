//! One macro per kind of public item. Each expands to code that uses the item as a dependent crate
//! would, so it compiles only while the item has the stated shape. None of that code runs.
//!
//! Generic parameters go in brackets before a function's path. `_` stands for a type that the
//! release did not export by name.

/// An expression of any type.
pub(crate) fn any<T>() -> T {
    unreachable!("the checks are only compiled")
}

/// Unlike `let _: T`, this allows no coercion.
pub(crate) const fn has_type<T: ?Sized>(_: *const T) {}

pub(crate) const fn returns<T>(value: T) {
    std::mem::forget(value);
}

pub(crate) fn resolves_to<T>(_: impl Future<Output = T>) {}

pub(crate) fn sends_and_resolves_to<T>(_: impl Future<Output = T> + Send) {}

pub(crate) fn yields<T>(_: impl Iterator<Item = T>) {}

/// Calls a function with arguments of the stated types and passes the result to `$check`.
macro_rules! call {
    (
        [$($qualifier:tt)?] $check:ident
        $([$($generics:tt)*])? $($path:ident)::+($($arg:ident: $type:ty),*) -> $result:ty
    ) => {
        const _: () = {
            $($qualifier)? fn check<$($($generics)*)?>($($arg: $type),*) {
                $crate::macros::$check::<$result>($($path)::+($($arg),*));
            }
        };
    };
    ($qualifier:tt $check:ident $([$($generics:tt)*])? $($path:ident)::+($($args:tt)*)) => {
        call!($qualifier $check $([$($generics)*])? $($path)::+($($args)*) -> ());
    };
}

macro_rules! function {
    ($($signature:tt)+) => { call!([] returns $($signature)+); };
}

macro_rules! const_fn {
    ($($signature:tt)+) => { call!([const] returns $($signature)+); };
}

/// An async function whose future is `Send`.
macro_rules! async_fn {
    ($($signature:tt)+) => { call!([] sends_and_resolves_to $($signature)+); };
}

/// An async function whose future need not be `Send`.
macro_rules! local_async_fn {
    ($($signature:tt)+) => { call!([] resolves_to $($signature)+); };
}

macro_rules! iterator_fn {
    ($($path:ident)::+($($args:tt)*) -> impl Iterator<Item = $item:ty>) => {
        call!([] yields $($path)::+($($args)*) -> $item);
    };
    ([$($generics:tt)*] $($path:ident)::+($($args:tt)*) -> impl Iterator<Item = $item:ty>) => {
        call!([] yields [$($generics)*] $($path)::+($($args)*) -> $item);
    };
}

macro_rules! constant {
    ($path:path: $type:ty) => {
        const _: $type = $path;
    };
}

/// The public fields of a struct that also has private ones.
macro_rules! fields {
    ($struct:ty { $($field:tt: $type:ty),* $(,)? }) => {
        const _: fn(&$struct) = |_this| {
            $($crate::macros::has_type::<$type>(&raw const _this.$field);)*
        };
    };
}

/// A struct with only public fields. It is also constructed, so a new field is a breaking change.
macro_rules! structure {
    ($struct:ty { $($field:tt: $type:ty),* $(,)? }) => {
        fields!($struct { $($field: $type),* });
        const _: fn() = || {
            type This = $struct;
            let _ = This { $($field: $crate::macros::any()),* };
        };
    };
}

/// Constructs every variant and matches without a wildcard, so a new variant is a breaking change.
macro_rules! enumeration {
    ($enum:ty {
        $($variant:ident $(($($item:ty),*))? $({ $($field:ident: $type:ty),* })?),* $(,)?
    }) => {
        const _: fn(&$enum) = |this| {
            type This = $enum;
            $(let _: This = This::$variant
                $(($($crate::macros::any::<$item>()),*))?
                $({ $($field: $crate::macros::any::<$type>()),* })?;)*
            match this {
                $(This::$variant { .. } => {})*
            }
        };
    };
}

/// Supertraits are implied: `Error` stands for `Debug` and `Display` too.
macro_rules! implements {
    ($type:ty: $($bounds:tt)+) => {
        const _: fn() = || {
            fn check<T: $($bounds)+>() {}
            check::<$type>();
        };
    };
}

/// A type alias, or a second path to a type.
macro_rules! same_type {
    ($alias:ty, $type:ty) => {
        const _: fn(*const $alias) = $crate::macros::has_type::<$type>;
    };
}
