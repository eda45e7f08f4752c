//! The orders in which applications store the 16 bytes of a UUID.

use uuid::Uuid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UuidOrder {
    /// The order of the text.
    Standard,
    /// MySQL's `UUID_TO_BIN(text, 1)`, which exchanges the first group and the third.
    Swapped,
    /// .NET's `Guid.ToByteArray`, which reverses each of the first three groups.
    DotNet,
}

impl UuidOrder {
    pub(crate) const ALL: [Self; 3] = [Self::Standard, Self::Swapped, Self::DotNet];

    /// Returns the order that an expression's filter names.
    pub(crate) fn of_filter(name: &str) -> Option<Self> {
        match name {
            "uuid" => Some(Self::Standard),
            "uuid-swapped" => Some(Self::Swapped),
            "uuid-dotnet" => Some(Self::DotNet),
            _ => None,
        }
    }

    /// Returns the UUID, or `None` unless there are 16 bytes.
    pub(crate) fn read(self, bytes: &[u8]) -> Option<Uuid> {
        let mut bytes = <[u8; 16]>::try_from(bytes).ok()?;
        Some(match self {
            Self::Standard => Uuid::from_bytes(bytes),
            Self::Swapped => {
                bytes[..4].rotate_left(2);
                bytes[..8].rotate_left(4);
                Uuid::from_bytes(bytes)
            }
            Self::DotNet => Uuid::from_bytes_le(bytes),
        })
    }

    /// Returns each UUID that the bytes may stand for.
    pub(crate) fn readings(bytes: &[u8]) -> impl Iterator<Item = Uuid> {
        Self::ALL
            .into_iter()
            .filter_map(move |order| order.read(bytes))
    }
}
