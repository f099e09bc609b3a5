package wire

import "math"

// Field numbers in the messages of remote write.
const (
	requestSeriesV1 = 1
	requestMetadata = 3 // metadata of a 1.0 request
	requestSymbols  = 4 // symbols of a 2.0 request
	requestSeriesV2 = 5
	fieldLabels     = 1 // of a series or exemplar: its labels in 1.0, its label references in 2.0
	fieldSamples    = 2
	exemplarsV1     = 3
	histogramsV1    = 4
	histogramsV2    = 3
	exemplarsV2     = 4
	fieldMetadataV2 = 5
)

// seriesField says what a field of a series holds.
type seriesField uint8

const (
	unknownField seriesField = iota
	labelField
	sampleField
	histogramField
	exemplarField
	metadataField // metadata of a series, only in 2.0
)

var seriesFields = [...][6]seriesField{
	V1: {fieldLabels: labelField, fieldSamples: sampleField, exemplarsV1: exemplarField, histogramsV1: histogramField},
	V2: {fieldLabels: labelField, fieldSamples: sampleField, histogramsV2: histogramField, exemplarsV2: exemplarField, fieldMetadataV2: metadataField},
}

func (p Protocol) seriesField(num int32) seriesField {
	if num < 6 {
		return seriesFields[p][num]
	}
	return unknownField
}

func (k seriesField) isSample() bool { return k == sampleField || k == histogramField }

// readSample checks the sample in the current field and returns its value and time.
func readSample(f *fields, p Protocol) (valueBits uint64, t int64) {
	if valueBits, t, end := readUsualSample(f.b, f.head); end > 0 {
		return valueBits, t
	}
	in := f.nested()
	for in.next() {
		switch {
		case in.num == 1:
			valueBits = math.Float64bits(in.double("a sample's value"))
		case in.num == 2:
			t = int64(in.number("a sample's timestamp"))
		case in.num == 3 && p == V2:
			in.number("a sample's start timestamp")
		}
	}
	f.stopOnError(in.err)
	return valueBits, t
}

// sampleTimeOf returns the time of a sample or histogram that was checked before.
func sampleTimeOf(f *fields, p Protocol, k seriesField) (t int64) {
	if k == sampleField {
		_, t = readSample(f, p)
		return t
	}
	in := f.nested()
	for in.next() {
		if in.num == 15 {
			t = int64(in.number("a histogram's timestamp"))
		}
	}
	return t
}
