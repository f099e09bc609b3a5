package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// LetterSelection says which dead letters a command is about. An empty field matches all dead letters.
type LetterSelection struct {
	ID          string `json:"id,omitempty"`
	Destination string `json:"destination,omitempty"`
	Reason      string `json:"reason,omitempty"` // a part of the destination's answer; upper and lower case do not matter
}

// Matches says whether the selection includes a dead letter.
func (l LetterSelection) Matches(id, destination, answer string) bool {
	return (l.ID == "" || l.ID == id) && (l.Destination == "" || l.Destination == destination) &&
		strings.Contains(strings.ToLower(answer), strings.ToLower(l.Reason))
}

// LetterChange has the arguments of a command about dead letters.
type LetterChange struct {
	Op string `json:"op"` // retry or purge
	LetterSelection
}

// letterOpsMax is how many entries about dead letters are proposed at the same time.
const letterOpsMax = 64

func (h *adminHandler) changeDeadLetters(ctx context.Context, a LetterChange) (effect Effect, err error) {
	if a.Op != "retry" && a.Op != "purge" {
		return effect, fmt.Errorf("%w: op %q: expected retry or purge", errBadInput, a.Op)
	}
	if (a.LetterSelection != LetterSelection{}) && !slices.ContainsFunc(h.state.DeadLetters(), a.selects) {
		return effect, fmt.Errorf("%w dead letter %q: `highlander dead-letter list` shows all of them",
			fsm.ErrUnknown, cmp.Or(a.ID, a.Reason, a.Destination))
	}
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(letterOpsMax)
	for _, letter := range h.state.DeadLetters() {
		if !a.selects(letter) || a.Op == "retry" && letter.Retrying {
			continue
		}
		all.Go(func() error {
			err := h.commit(ctx, &fsm.DeadLetterOp{Op: a.Op, ID: letter.ID, Time: h.options.Now().UnixMilli()})
			if a.ID == "" && (errors.Is(err, fsm.ErrInUse) || errors.Is(err, fsm.ErrUnknown)) {
				return nil // the destination's cursor has not passed the dead letter yet, or the dead letter is gone meanwhile
			}
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				effect.Letters++
				effect.Samples += letter.Samples
			}
			return err
		})
	}
	err = all.Wait()
	return effect, err
}

func (l *LetterChange) selects(letter fsm.StoredLetter) bool {
	return l.Matches(letter.ID, letter.Destination, letter.Answer)
}

func (h *adminHandler) serveDeadLetters(w http.ResponseWriter, _ *http.Request) {
	letters := []DeadLetter{}
	for _, info := range h.state.DeadLetters() {
		letters = append(letters, describeDeadLetter(info))
	}
	respond(w, http.StatusOK, letters)
}

func (h *adminHandler) serveDeadLetter(w http.ResponseWriter, r *http.Request) {
	id, letters := r.PathValue("id"), h.state.DeadLetters()
	i := slices.IndexFunc(letters, func(l fsm.StoredLetter) bool { return l.ID == id })
	if i < 0 {
		respondError(w, fmt.Errorf("%w dead letter %q: see `highlander dead-letter list`", fsm.ErrUnknown, id))
		return
	}
	series, err := listDeadLetterSeries(letters[i].DeadLetter)
	if err != nil {
		respondError(w, err)
		return
	}
	document := describeDeadLetter(letters[i])
	document.Series = series
	respond(w, http.StatusOK, document)
}

func describeDeadLetter(l fsm.StoredLetter) DeadLetter {
	return DeadLetter{
		ID: l.ID, Destination: l.Destination, Tenant: l.Group.Tenant, Group: l.Group.Name, Source: l.Source,
		Index: l.Index, At: time.UnixMilli(l.Time).UTC(), Samples: l.Samples, Bytes: len(l.Body),
		Status: l.Status, Answer: l.Answer, Retrying: l.Retrying,
	}
}

// listDeadLetterSeries lists the series in the body of a dead letter: labels, number of samples, oldest and newest time.
func listDeadLetterSeries(whole fsm.DeadLetter) ([]LetterSeries, error) {
	raw, err := wire.Decompress(nil, whole.Body, letterDecodedMax)
	if err != nil {
		return nil, fmt.Errorf("dead letter %s: %w", whole.ID, err)
	}
	request := wire.Request{MaxStored: wire.Unbounded}
	if err := request.Scan(raw, whole.Protocol, wire.Labels{}); err != nil {
		return nil, fmt.Errorf("dead letter %s: %w", whole.ID, err)
	}
	series := make([]LetterSeries, len(request.Series))
	for i := range request.Series {
		labels := map[string]string{}
		for _, label := range request.Labels(i, nil) {
			labels[label.Name] = label.Value
		}
		counts := request.Series[i].Counts
		series[i] = LetterSeries{
			Labels: labels, Samples: int(counts.Floats), Histograms: int(counts.Histograms),
			OldestMS: counts.MinTime, NewestMS: counts.MaxTime,
		}
	}
	return series, nil
}

// letterDecodedMax bounds the decoded size of a dead letter. All real ones are much smaller.
const letterDecodedMax = 64 << 20
