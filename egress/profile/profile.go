package profile

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// How long a finding holds if it is good news, if it is bad news, or if the question got no response.
const goodFor, badFor, unansweredFor = time.Hour, 5 * time.Minute, 30 * time.Second

// handshakesMax is how often the handshake may fail while the request that follows it is delivered.
const handshakesMax = 3

// Profile holds what one destination has shown to this leader, under its present settings. Only its methods change that, and they may
// be called concurrently.
type Profile struct {
	declared Declared

	mu               sync.Mutex
	shown            Shown // without the fields about tenants
	failedHandshakes int
	askAgain         time.Time // when to ask again which program responds
	repeats          map[string]repeatTest
	contradictions   map[string]Contradiction // by database
}

// repeatTest is how a tenant has responded to repeats.
type repeatTest struct {
	age       time.Duration
	isRefused bool
	until     time.Time
}

// Contradiction describes a repeat that the storage refused although it was within the declared window.
type Contradiction struct {
	Tenant string        // empty if all samples go to the same tenant
	Age    time.Duration // of the sample, by the node's clock
	Answer string
}

// New returns the profile of a storage that has not responded yet.
func New(d Declared) *Profile {
	return &Profile{declared: d, repeats: map[string]repeatTest{}, contradictions: map[string]Contradiction{}}
}

// Allowed returns what the storage allows, without regard to the tests of any one tenant.
func (p *Profile) Allowed() Allowed { return Decide(p.declared, p.Shown()) }

// AllowedIn is like Allowed, for a lane that sends a protocol other than the declared one.
func (p *Profile) AllowedIn(protocol wire.Protocol) Allowed {
	d := p.declared
	d.Protocol = protocol
	return Decide(d, p.Shown())
}

// RepeatsOf returns what the storage allows for a tenant's repeats.
func (p *Profile) RepeatsOf(tenant string) Repeats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, test := p.shown, p.repeatTestOf(tenant)
	s.RepeatedAge = test.age
	s.RefusesRepeats = test.isRefused
	_, s.ContradictsWindow = p.contradictions[p.Database(tenant)]
	return Decide(p.declared, s).Repeats
}

// repeatTestOf forgets a result that has expired.
func (p *Profile) repeatTestOf(tenant string) repeatTest {
	if time.Now().After(p.repeats[tenant].until) {
		delete(p.repeats, tenant)
	}
	return p.repeats[tenant]
}

// AcceptsRepeats sums up all tenants, for the status. A recent refusal for any of them makes the answer No.
func (p *Profile) AcceptsRepeats() Fact {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.shown
	s.ContradictsWindow = s.HasContradiction
	for _, test := range p.repeats {
		s.RepeatedAge = max(s.RepeatedAge, test.age)
		s.RefusesRepeats = s.RefusesRepeats || test.isRefused && time.Since(test.until) < badFor
	}
	r := Decide(p.declared, s).Repeats
	if r.Span == 0 && r.MayTestRepeats {
		return Unknown
	}
	return Known(r.Span > 0)
}

// Shown returns what the storage has shown, without the fields about one tenant.
func (p *Profile) Shown() Shown {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shown
}

// Database returns the key of a tenant's database. All tenants have the same if the destination does not separate them.
func (p *Profile) Database(tenant string) string {
	if p.declared.IsOneDatabase {
		return ""
	}
	return tenant
}

// Contradiction returns a refusal that contradicts the declared window, unless the storage has been fixed since.
func (p *Profile) Contradiction() (c Contradiction, isFound bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.contradictions) == 0 {
		return c, false
	}
	return p.contradictions[slices.Min(slices.Collect(maps.Keys(p.contradictions)))], true
}

// TakeProductQuestion reports whether it is time to ask which program responds, and postpones the next question.
func (p *Profile) TakeProductQuestion() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.askAgain) {
		return false
	}
	p.askAgain = time.Now().Add(unansweredFor)
	return true
}

func (p *Profile) record(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.shown.HasContradiction = len(p.contradictions) > 0
}

// Record stores evidence that holds until other evidence replaces it, or the leadership ends. change must only set
// fields that are not about one tenant.
func (p *Profile) Record(change func(*Shown)) {
	p.record(func() { change(&p.shown) })
}

// RecordProduct records which program responds. With a flag the question returns sooner, so that its problem clears
// soon after the flag is removed.
func (p *Profile) RecordProduct(product Product, streamDedupFlag string) {
	p.record(func() {
		p.shown.Product = product
		p.shown.StreamDedupFlag = streamDedupFlag
		p.askAgain = time.Now().Add(goodFor)
		if streamDedupFlag != "" {
			p.askAgain = time.Now().Add(badFor)
		}
	})
}

// RecordHeader records whether a response names its host.
func (p *Profile) RecordHeader(namesHost bool) {
	p.record(func() { p.shown.NamesHost = Known(namesHost) })
}

// RecordDeliveredWithoutHandshake records that a request was delivered right after the handshake had failed. A gateway
// that fails only the handshake would otherwise get one before each request.
func (p *Profile) RecordDeliveredWithoutHandshake() {
	p.record(func() {
		p.failedHandshakes++
		if p.failedHandshakes >= handshakesMax && p.shown.ShakesHands == Unknown {
			p.shown.ShakesHands = No
		}
	})
}

// RecordRepeat records whether the storage has accepted a tenant's sample a second time, at an age. Unknown means that
// it has not responded, which counts as a short refusal.
func (p *Profile) RecordRepeat(tenant string, age time.Duration, isAccepted Fact) {
	p.record(func() {
		if len(p.repeats) > fsm.GroupsMax {
			clear(p.repeats)
		}
		switch last := p.repeatTestOf(tenant); isAccepted {
		case Yes:
			p.repeats[tenant] = repeatTest{age: max(last.age, age), isRefused: last.isRefused, until: time.Now().Add(goodFor)}
		case No:
			p.repeats[tenant] = repeatTest{isRefused: true, until: time.Now().Add(badFor)}
		case Unknown:
			p.repeats[tenant] = repeatTest{isRefused: true, until: time.Now().Add(unansweredFor)}
		}
	})
}

// RecordContradiction records a refusal within the declared window.
func (p *Profile) RecordContradiction(c Contradiction) {
	p.record(func() {
		if len(p.contradictions) > 2*fsm.GroupsMax {
			clear(p.contradictions)
		}
		c.Tenant = p.Database(c.Tenant)
		p.contradictions[c.Tenant] = c
	})
}

// IsContradicted reports whether a tenant's database has refused a repeat within the declared window.
func (p *Profile) IsContradicted(tenant string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, isFound := p.contradictions[p.Database(tenant)]
	return isFound
}

// RecordWindowFixed records that a tenant's database has the declared window now.
func (p *Profile) RecordWindowFixed(tenant string) {
	p.record(func() { delete(p.contradictions, p.Database(tenant)) })
}

// Forget begins a new leadership. The storage may have been replaced while another node led.
func (p *Profile) Forget() {
	p.record(func() {
		p.shown = Shown{}
		p.failedHandshakes = 0
		p.askAgain = time.Time{}
		clear(p.repeats)
		clear(p.contradictions)
	})
}
