//! OIDs of PostgreSQL's built-in types.

use super::TypeOid;

/// The fixed OIDs of the built-in types that outboxd distinguishes (`pg_type.dat`).
impl TypeOid {
    /// `boolean`.
    pub const BOOL: Self = Self(16);
    /// `bytea`.
    pub const BYTEA: Self = Self(17);
    /// `"char"`, one byte.
    pub const CHAR: Self = Self(18);
    /// `bigint`.
    pub const INT8: Self = Self(20);
    /// `smallint`.
    pub const INT2: Self = Self(21);
    /// `integer`.
    pub const INT4: Self = Self(23);
    /// `text`.
    pub const TEXT: Self = Self(25);
    /// `oid`.
    pub const OID: Self = Self(26);
    /// `json`.
    pub const JSON: Self = Self(114);
    /// `xml`.
    pub const XML: Self = Self(142);
    /// `point`.
    pub const POINT: Self = Self(600);
    /// `cidr`.
    pub const CIDR: Self = Self(650);
    /// `real`.
    pub const FLOAT4: Self = Self(700);
    /// `double precision`.
    pub const FLOAT8: Self = Self(701);
    /// `macaddr8`.
    pub const MACADDR8: Self = Self(774);
    /// `money`.
    pub const MONEY: Self = Self(790);
    /// `macaddr`.
    pub const MACADDR: Self = Self(829);
    /// `inet`.
    pub const INET: Self = Self(869);
    /// `character(n)`, blank-padded.
    pub const BPCHAR: Self = Self(1042);
    /// `character varying(n)`.
    pub const VARCHAR: Self = Self(1043);
    /// `date`.
    pub const DATE: Self = Self(1082);
    /// `time`.
    pub const TIME: Self = Self(1083);
    /// `timestamp`.
    pub const TIMESTAMP: Self = Self(1114);
    /// `timestamp with time zone`.
    pub const TIMESTAMPTZ: Self = Self(1184);
    /// SQL Server's `datetimeoffset`, a timestamp with a UTC offset. No PostgreSQL release assigns
    /// this OID to a type.
    pub const DATETIMEOFFSET: Self = Self(9999);
    /// `interval`.
    pub const INTERVAL: Self = Self(1186);
    /// `time with time zone`.
    pub const TIMETZ: Self = Self(1266);
    /// `bit(n)`.
    pub const BIT: Self = Self(1560);
    /// `bit varying(n)`.
    pub const VARBIT: Self = Self(1562);
    /// `numeric`.
    pub const NUMERIC: Self = Self(1700);
    /// `uuid`.
    pub const UUID: Self = Self(2950);
    /// `tsvector`.
    pub const TSVECTOR: Self = Self(3614);
    /// `jsonb`.
    pub const JSONB: Self = Self(3802);
    /// `int4range`.
    pub const INT4RANGE: Self = Self(3904);
    /// `numrange`.
    pub const NUMRANGE: Self = Self(3906);
    /// `tsrange`.
    pub const TSRANGE: Self = Self(3908);
    /// `tstzrange`.
    pub const TSTZRANGE: Self = Self(3910);
    /// `daterange`.
    pub const DATERANGE: Self = Self(3912);
    /// `int8range`.
    pub const INT8RANGE: Self = Self(3926);

    /// Returns the element type if this is a built-in array type.
    pub const fn element(self) -> Option<Self> {
        Some(match self.0 {
            143 => Self::XML,
            199 => Self::JSON,
            651 => Self::CIDR,
            775 => Self::MACADDR8,
            791 => Self::MONEY,
            1000 => Self::BOOL,
            1001 => Self::BYTEA,
            1002 => Self::CHAR,
            1005 => Self::INT2,
            1007 => Self::INT4,
            1009 => Self::TEXT,
            1014 => Self::BPCHAR,
            1015 => Self::VARCHAR,
            1016 => Self::INT8,
            1017 => Self::POINT,
            1021 => Self::FLOAT4,
            1022 => Self::FLOAT8,
            1028 => Self::OID,
            1040 => Self::MACADDR,
            1041 => Self::INET,
            1115 => Self::TIMESTAMP,
            1182 => Self::DATE,
            1183 => Self::TIME,
            1185 => Self::TIMESTAMPTZ,
            1187 => Self::INTERVAL,
            1231 => Self::NUMERIC,
            1270 => Self::TIMETZ,
            1561 => Self::BIT,
            1563 => Self::VARBIT,
            2951 => Self::UUID,
            3643 => Self::TSVECTOR,
            3807 => Self::JSONB,
            3905 => Self::INT4RANGE,
            3907 => Self::NUMRANGE,
            3909 => Self::TSRANGE,
            3911 => Self::TSTZRANGE,
            3913 => Self::DATERANGE,
            3927 => Self::INT8RANGE,
            _ => return None,
        })
    }

    /// Returns whether the type was created in the database (an enum, a domain or an extension
    /// type) and therefore has no fixed OID. Such OIDs start at `FirstNormalObjectId`.
    pub const fn is_user_defined(self) -> bool {
        self.0 >= 16_384
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_types_are_not_user_defined() {
        assert!(!TypeOid::JSONB.is_user_defined() && !TypeOid(16_383).is_user_defined());
        assert!(TypeOid(16_384).is_user_defined());
    }
}
