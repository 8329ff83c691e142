package rollout

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// wave says which sites have the version when it ends. Exactly one field is set.
type wave struct {
	count, percent int
	selector       string
}

// numberLike matches the waves that can only be meant as a number or a percentage.
var numberLike = regexp.MustCompile(`^[-+0-9.]*$|%`)

// parseWaves parses the waves of a rollout, and adds the last one if it is implied.
func parseWaves(texts []string) (waves []wave, err error) {
	var highest wave
	for _, text := range texts {
		digits, isPercent := strings.CutSuffix(text, "%")
		switch n, err := strconv.Atoi(digits); {
		case highest.percent == 100:
			return nil, fmt.Errorf("the wave %.80q follows 100%%, which leaves no sites", text)
		case !numberLike.MatchString(text):
			if err := command.ValidateSiteSelector(text); err != nil {
				return nil, fmt.Errorf("invalid wave: %w", err)
			}
			waves = append(waves, wave{selector: text})
		case err != nil || n < 1 || (isPercent && n > 100):
			return nil, fmt.Errorf("the wave %.80q is not a positive whole number, a percentage from 1%% to 100%%, or a site selector", text)
		case isPercent && n > highest.percent:
			waves, highest.percent = append(waves, wave{percent: n}), n
		case !isPercent && n > highest.count:
			waves, highest.count = append(waves, wave{count: n}), n
		default:
			return nil, fmt.Errorf("the wave %q is not larger than an earlier one; each wave includes the sites before it, as in 1,10%%,100%%", text)
		}
	}
	if highest.percent < 100 {
		waves = append(waves, wave{percent: 100})
	}
	return waves, nil
}

// reach returns how many of all sites have the version after a wave that has no selector.
func (w wave) reach(all int) int { return min(max(w.count, (all*w.percent+99)/100), all) }

// forecast divides the unwritten sites among the waves that have not passed, and returns them by the number of their
// wave. A wave without a selector takes the sites with the lowest rank. A written site keeps its place in its wave
// until it is skipped or removed from the cluster.
func (s *state) forecast(r *record, rank func(site string) int) (map[int][]string, error) {
	waves, err := parseWaves(r.Waves)
	if err != nil {
		return nil, err
	}
	left := s.unwritten(r)
	if r.Proven {
		return map[int][]string{r.Wave: left}, nil
	}
	ranks := make(map[string]int, len(left))
	for _, site := range left {
		ranks[site] = rank(site)
	}
	slices.SortStableFunc(left, func(a, b string) int { return cmp.Compare(ranks[a], ranks[b]) })
	reached := 0
	for site := range r.sites {
		if s.takesPart(r, site) {
			reached++
		}
	}
	byWave, all := map[int][]string{}, reached+len(left)
	reached -= r.vacancies(left, rank)
	waves = waves[r.Skipped:]
	for n := max(r.Wave, r.Passed+1); n <= len(waves); n++ {
		w := waves[n-1]
		var rest []string
		for _, site := range left {
			if (w.selector == "" && reached < w.reach(all)) || (w.selector != "" && siterules.SelectsSite(w.selector, site, s.labels[site])) {
				byWave[n] = append(byWave[n], site)
				reached++
			} else {
				rest = append(rest, site)
			}
		}
		left = rest
	}
	return byWave, nil
}

// nextWave returns the first wave after the given one that has sites in a forecast, or 0.
func nextWave(forecast map[int][]string, after int) (next int) {
	for n := range forecast {
		if n > after && (next == 0 || n < next) {
			next = n
		}
	}
	return next
}

// tally counts the sites of a wave.
type tally struct {
	size, applied, baked, checking int
	offline                        int
	// unwritten counts the offline sites that lack the version, which therefore cannot have cut them off.
	unwritten int
	// alreadyFailing counts the sites in that state, which are not part of size.
	alreadyFailing int
	// stillFailing names those of them that had a failure at their write, and report one now.
	stillFailing []string
	// failed names the sites whose failure was tolerated, which are not part of size either.
	failed sample
	// holdup names a site from which no report can be expected soon, and the reason.
	holdup string
}

// needed returns how many sites must have baked for a wave to pass. One unwritten site never blocks a wave that has
// other sites. Nor does it block a wave of its own, if an earlier wave has tested the version.
func (t tally) needed(percent int, tested bool) int {
	if tested && ((t.size == 1 && t.unwritten == 1) || t.size == 0) {
		return 0
	}
	return max(1, min(t.size*percent/100, t.size-min(t.unwritten, 1)))
}
