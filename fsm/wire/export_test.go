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
