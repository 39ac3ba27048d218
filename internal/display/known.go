package display

import (
	"encoding"
	"encoding/binary"
	"fmt"
	"math/big"
	"net/netip"
	"regexp"
	"strings"
	"unicode/utf8"
)

// A decoder returns the text of a stored value, or nil if b is not a valid encoding.
type decoder func(b []byte) any

// decoders maps well-known types to their decoders. A key is the package and type name, without the
// import path. url.URL, and any type that only has MarshalText, need no entry because they are
// already stored as text.
var decoders = map[string]decoder{
	"uuid.UUID":           uuidText, // google, gofrs and satori
	"uuid.NullUUID":       uuidText,
	"ulid.ULID":           ulidText,
	"decimal.Decimal":     decimalText,
	"decimal.NullDecimal": numberText,
	"big.Int":             numberText,
	"big.Float":           numberText,
	"big.Rat":             numberText,
	"netip.Addr":          netipText[netip.Addr],
	"netip.AddrPort":      netipText[netip.AddrPort],
	"netip.Prefix":        netipText[netip.Prefix],
}

// decoderOf returns the decoder for a type, or nil if there is none. name is the type's name
// including its import path, as in [codec.Leaf].
func decoderOf(name string) decoder {
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 {
		return nil
	}
	path, typeName := name[:dot], name[dot:]
	if i := strings.LastIndex(path, "/v"); i >= 0 && strings.Trim(path[i+2:], "0123456789") == "" {
		path = path[:i] // a major version
	}
	pkg := strings.TrimPrefix(path[strings.LastIndexByte(path, '/')+1:], "go.")
	return decoders[pkg+typeName]
}

func uuidText(b []byte) any {
	if len(b) != 16 {
		return nil
	}
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// ulidText returns 128 bits as 26 digits of Crockford's base 32.
func ulidText(b []byte) any {
	if len(b) != 16 {
		return nil
	}
	hi, lo := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	var out [26]byte
	for i := len(out) - 1; i >= 0; i-- {
		out[i] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[lo&31]
		hi, lo = hi>>5, lo>>5|hi<<59
	}
	return string(out[:])
}

// These limits keep the time and memory for formatting a decimal proportional to its stored size.
const (
	maxCoefficient = 4 << 10 // bytes; a longer decimal is shown as bytes
	maxZeros       = 1000    // beyond this exponent a decimal is shown in scientific notation
)

// decimalText decodes a shopspring decimal: a big-endian int32 exponent, followed by the
// coefficient as big.Int.GobEncode writes it. The text is what its String method returns.
func decimalText(b []byte) any {
	var coefficient big.Int
	if len(b) < 4 || len(b) > maxCoefficient || coefficient.GobDecode(b[4:]) != nil {
		return nil
	}
	if len(b) == 4 && isPrintable(b) { // another package's decimal, stored as text
		return nil
	}
	exp := int(int32(binary.BigEndian.Uint32(b)))
	digits, negative := strings.CutPrefix(coefficient.String(), "-")
	switch {
	case digits == "0":
		return Number("0")
	case exp > maxZeros || exp < -maxZeros:
		digits = fmt.Sprintf("%se%d", digits, exp)
	case exp >= 0:
		digits += strings.Repeat("0", exp)
	default:
		digits = strings.Repeat("0", max(0, 1-exp-len(digits))) + digits
		point := len(digits) + exp
		digits = strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), ".")
	}
	if negative {
		digits = "-" + digits
	}
	return Number(digits)
}

var number = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?$`)

// numberText is the decoder for numbers that are stored as text. It checks only the syntax, because
// parsing a long number would take more than linear time.
func numberText(b []byte) any {
	if !number.Match(b) {
		return nil
	}
	return Number(b)
}

func netipText[T any, P interface {
	*T
	encoding.BinaryUnmarshaler
	encoding.TextMarshaler
}](b []byte) any {
	v := P(new(T))
	if v.UnmarshalBinary(b) != nil {
		return nil
	}
	out, err := v.MarshalText()
	if err != nil || !utf8.Valid(out) || string(out) == "invalid Prefix" {
		return nil
	}
	return string(out)
}
