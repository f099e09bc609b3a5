package moved_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// file has the rules of each destination, such as "drop team shop|db; keep job api". An account may precede them: "b: ".
type file map[string]string

func entryOf(text string) fsm.Entry {
	account, rules, hasAccount := strings.Cut(text, ": ")
	if !hasAccount {
		account, rules = "a", text
	}
	var configs []*relabel.Config
	for rule := range strings.SplitSeq(rules, "; ") {
		if words := strings.Fields(rule); len(words) == 3 {
			configs = append(configs, &relabel.Config{
				Action: relabel.Action(words[0]), SourceLabels: model.LabelNames{model.LabelName(words[1])}, Regex: relabel.MustNewRegexp(words[2]),
			})
		}
	}
	return fsm.Entry{Account: account, Rules: moved.Encode(configs)}
}

// changesOf returns the changes from each file to the next. File n takes effect at index 10 × n.
func changesOf(files []file) (list []fsm.Change) {
	for n := 1; n < len(files); n++ {
		for _, name := range slices.Sorted(maps.Keys(files[n])) {
			c := fsm.Change{Index: 10 * uint64(n), Destination: name, After: entryOf(files[n][name])}
			if before, existed := files[n-1][name]; existed {
				c.Before = entryOf(before)
			}
			if c.Before != c.After {
				list = append(list, c)
			}
		}
	}
	return list
}

func keepsOrdersOfShop(r *moved.Rules) bool {
	return relabel.ProcessBuilder(labels.NewBuilder(labels.FromStrings("job", "orders", "team", "shop")), r.Configs...)
}

func TestWhichBatchesOfAMovedSeriesAreSent(t *testing.T) {
	const (
		shop, noShop, noOrders = "keep team shop", "drop team shop", "drop job orders"
		both, search           = "keep team shop|search", "keep team search"
	)
	for name, c := range map[string]struct {
		files []file
		upTo  uint64 // x sends the series in the batches below this index
	}{
		"a team is added":                 {[]file{{"x": ""}, {"x": noShop, "y": shop}}, 10},
		"added, and then dropped":         {[]file{{"x": ""}, {"x": "", "y": shop}, {"x": noShop, "y": shop}}, 10},
		"dropped, and then added":         {[]file{{"x": ""}, {"x": noShop}, {"x": noShop, "y": shop}}, 10},
		"added with another label":        {[]file{{"x": ""}, {"x": noOrders, "y": shop}}, 10},
		"between existing destinations":   {[]file{{"x": both, "y": "keep team db"}, {"x": search, "y": "keep team db|shop"}}, 10},
		"back to the rest, in two steps":  {[]file{{"x": both, "y": noShop}, {"x": both, "y": ""}, {"x": search, "y": ""}}, 10},
		"on to a third one":               {[]file{{"x": ""}, {"x": noShop, "y": shop}, {"x": noShop, "y": search, "z": shop}}, 10},
		"back and forth in a rollout":     {[]file{{"x": both, "y": search}, {"x": search, "y": both}, {"x": both, "y": search}, {"x": search, "y": both}}, 30},
		"the taker is removed":            {[]file{{"x": ""}, {"x": noShop, "y": shop}, {"x": noShop}}, 10},
		"dropped alone":                   {[]file{{"x": "", "y": ""}, {"x": noOrders, "y": ""}}, 0},
		"dropped everywhere":              {[]file{{"x": "", "y": ""}, {"x": noOrders, "y": noOrders}}, 0},
		"dropped beside a new mirror":     {[]file{{"x": ""}, {"x": "", "y": ""}, {"x": noOrders, "y": ""}}, 10},
		"dropped beside a filtering one":  {[]file{{"x": ""}, {"x": "", "y": shop}, {"x": noOrders, "y": shop}}, 10},
		"the taker drops it too":          {[]file{{"x": ""}, {"x": noShop, "y": shop}, {"x": noShop, "y": shop + "; " + noOrders}}, 0},
		"the owner never had it":          {[]file{{"x": noShop}, {"x": "drop team shop|db", "y": "keep team shop|db"}}, 0},
		"the taker always had it":         {[]file{{"x": "", "y": shop}, {"x": noShop, "y": both}}, 0},
		"another account with the move":   {[]file{{"x": ""}, {"x": "b: " + noShop, "y": shop}}, 0},
		"another account after the move":  {[]file{{"x": ""}, {"x": noShop, "y": shop}, {"x": "b: " + noShop, "y": shop}}, 0},
		"another account between two":     {[]file{{"x": ""}, {"x": "", "y": shop}, {"x": "b: ", "y": shop}, {"x": "b: " + noShop, "y": shop}}, 10},
		"another account, and back again": {[]file{{"x": ""}, {"x": noShop, "y": shop}, {"x": "b: " + noShop, "y": shop}, {"x": noShop, "y": shop}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			spans, upTo := moved.Read(changesOf(c.files)).Find("x"), uint64(0)
			isDropped := !keepsOrdersOfShop(moved.Decode(entryOf(c.files[len(c.files)-1]["x"]).Rules))
			for index := range uint64(10 * len(c.files)) {
				if s := spans.At(index); isDropped && s != nil && keepsOrdersOfShop(s.Then) && s.Taker(keepsOrdersOfShop) != "" {
					upTo = index + 1
				}
			}
			expect.Equal(t, "end of the moved part", upTo, c.upTo)
		})
	}
}

// A large backlog is not searched to its end, so whatever may have moved counts as moved there.
func TestWhichEditsMayMoveSeries(t *testing.T) {
	both := func(rules string) file { // each destination has a filter of its own that is no plain list
		return file{"x": strings.ReplaceAll("keep team OWN.*"+rules, "OWN", "x"), "y": strings.ReplaceAll("keep team OWN.*"+rules, "OWN", "y")}
	}
	const shop, search, rest, noisy = "keep team shop", "keep team search|web", "drop team shop|search|web", "; drop job noisy"
	for name, c := range map[string]struct {
		before, after file
		mayMove       bool
	}{
		"a further filter":          {both(""), both(noisy), false},
		"a longer list to drop":     {both("; drop job a"), both("; drop job a|b"), false},
		"another list to keep":      {both("; keep job a|b"), both("; keep job b|c"), false},
		"after labels have changed": {both("; labeldrop - pod; drop job a"), both("; labeldrop - pod; drop job a|b"), false},
		"after other labels have":   {both("; labeldrop - OWN; drop job a"), both("; labeldrop - OWN; drop job a|b"), true},
		"lists of their own":        {both("; keep job OWN1.*"), both("; keep job OWN2.*"), true},

		"another team is added":     {file{"x": shop}, file{"x": shop + noisy, "y": search}, false},
		"another team keeps more":   {file{"x": shop, "y": search + noisy}, file{"x": shop + noisy, "y": search}, false},
		"the rest keeps more":       {file{"x": shop, "y": rest + noisy}, file{"x": shop + noisy, "y": rest}, false},
		"the rest drops more":       {file{"x": rest, "y": search + noisy}, file{"x": rest + noisy, "y": search}, false},
		"the teams overlap":         {file{"x": shop}, file{"x": shop + noisy, "y": search + "|shop"}, true},
		"a pattern may overlap":     {file{"x": "keep team s.op"}, file{"x": "keep team s.op" + noisy, "y": "keep team sh.p"}, true},
		"the team is another label": {file{"x": shop}, file{"x": shop + noisy, "y": "keep owner search"}, true},
	} {
		spans := moved.Read(changesOf([]file{c.before, c.after})).Find("x")
		expect.Equal(t, name, len(spans.MovedAfter(0)) > 0, c.mayMove)
	}
}

func TestRulesSurviveTheState(t *testing.T) {
	rule := relabel.DefaultRelabelConfig
	rule.TargetLabel = "env"
	rule.Replacement = "prod"
	decoded := moved.Decode(moved.Encode([]*relabel.Config{&rule}))
	series := labels.NewBuilder(labels.FromStrings("job", "api"))
	expect.Equal(t, "kept", relabel.ProcessBuilder(series, decoded.Configs...), true)
	expect.Equal(t, "labels", series.Labels().String(), `{env="prod", job="api"}`)

	rule.Replacement = strings.Repeat("x", fsm.RulesBytesMax)
	long := moved.Encode([]*relabel.Config{&rule})
	expect.Equal(t, "long rules become a hash", len(long) < 100 && moved.Decode(long) == nil, true)
}
