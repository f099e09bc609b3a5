package payload

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// batchOfTeams returns a batch whose series belong to the teams 0 to 2. Every fourth series is a histogram.
func batchOfTeams(index uint64, p wire.Protocol) *backlog.Batch {
	var request prompb.WriteRequest
	for i := range 24 {
		s := prompb.TimeSeries{Labels: []prompb.Label{
			{Name: "__name__", Value: fmt.Sprint("m", i)}, {Name: "team", Value: fmt.Sprint((i + int(index)) % 3)},
		}}
		if i%4 == 0 {
			s.Histograms = []prompb.Histogram{{Timestamp: int64(index)}}
		} else {
			s.Samples = []prompb.Sample{{Timestamp: int64(index)}}
		}
		request.Timeseries = append(request.Timeseries, s)
	}
	raw := expect.Value(request.Marshal())
	if p == wire.V2 {
		raw = expect.Value(wire.ToV2(nil, raw))
	}
	b := &backlog.Batch{Index: index}
	b.Protocol, b.Body = p, wire.Compress(nil, raw)
	b.Counts = wire.Counts{Series: 24, Floats: 18, Histograms: 6}
	return b
}

// decoderOfTeam returns a decoder that keeps the series of one team. Team 1 gets no histograms.
func decoderOfTeam(team int, shared *SharedScans) *Decoder {
	keep := &relabel.Config{
		Action: relabel.Keep, SourceLabels: model.LabelNames{"team"}, Regex: relabel.MustNewRegexp(fmt.Sprint(team)),
	}
	f := &Filter{Protocol: wire.V1, Relabel: []*relabel.Config{keep}, Shared: shared, WithoutHistograms: team == 1}
	return f.NewDecoder()
}

func TestSharedScansChangeNothingThatADestinationGets(t *testing.T) {
	var shared SharedScans
	shared.SetReaders(3)
	var all sync.WaitGroup
	for team := range 3 {
		all.Go(func() {
			sharing, alone := decoderOfTeam(team, &shared), decoderOfTeam(team, nil)
			for index := range uint64(200) {
				b := batchOfTeams(index+1, []wire.Protocol{wire.V1, wire.V2}[index%2])
				got, want := expect.Value(sharing.Decode(b)), expect.Value(alone.Decode(b))
				if fmt.Sprint(got) != fmt.Sprint(want) || !bytes.Equal(sharing.Compress(b).Body, alone.Compress(b).Body) {
					t.Errorf("team %d gets another batch %d, and drops %v instead of %v", team, b.Index, got, want)
				}
			}
		})
	}
	all.Wait()
}

func TestDestinationThatIsBehindTakesNoRoomFromTheOthers(t *testing.T) {
	var shared SharedScans
	shared.SetReaders(3)
	first, second, behind := decoderOfTeam(0, &shared), decoderOfTeam(2, &shared), decoderOfTeam(2, &shared)
	for index := range uint64(100) {
		expect.Value(first.Decode(batchOfTeams(index+1, wire.V1)))
	}
	for index := range uint64(50) {
		expect.Value(behind.Decode(batchOfTeams(index+1, wire.V1)))
	}
	unreadable := batchOfTeams(100-sharedBatches+1, wire.V1)
	unreadable.Body = unreadable.Body[:len(unreadable.Body)-1]
	_, err := second.Decode(unreadable)
	expect.NoError(t, err) // it has used the scan of the first destination

	shared.SetReaders(1)
	_, err = second.Decode(unreadable)
	expect.Equal(t, "fails without a shared scan", err != nil, true)
}
