package wire

// Limits.
const (
	DetailsMax     = detailsMax
	ExtraMax       = extraMax
	IdentitiesMax  = identitiesMax
	PerByteMax     = perByteMax
	SeriesMax      = seriesMax
	SnappyOverhead = snappyOverhead
	SymbolsMax     = symbolsMax
)

// Texts of DamageError.Expected.
const (
	ExpectedEmptySymbol  = expectedEmptySymbol
	ExpectedSymbolsFirst = expectedSymbolsFirst
	ExpectedType         = expectedType
	ExpectedWithin       = expectedWithin
)

// IsUsual says whether Scan has read a 1.0 series on the fast path.
func (s *Series) IsUsual() bool { return s.labelsEnd > 0 }
