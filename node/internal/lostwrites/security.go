package lostwrites

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// examineRecords lists and enforces the security changes that w has and the cluster lacks.
func (rb *Detector) examineRecords(ctx context.Context, w command.Witness) error {
	select {
	case rb.witnesses.Turn <- struct{}{}:
		defer func() { <-rb.witnesses.Turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	v, err := rb.state.View()
	if err != nil {
		return err
	}
	list, listErr := lossreport.ReadLostSecurity(v)
	lost, err := w.Records.LostIn(v, w.Revision)
	v.Close()
	if err = cmp.Or(err, listErr); err == nil {
		err = rb.listLostRecords(w, list, lost)
	}
	if err != nil {
		return err
	}
	return rb.enforce(w, lost)
}

// listLostRecords logs the lost records that are not in the list yet, and adds them.
func (rb *Detector) listLostRecords(w command.Witness, list command.LostSecurity, lost []command.LostRecord) error {
	noted := noteRemoved(&list, w, lost)
	lost = slices.Clone(lost)
	if w.Records.Incomplete {
		lost = append(lost, lossreport.UnknownRecords(w.Name))
	}
	lost = slices.DeleteFunc(lost, func(r command.LostRecord) bool { return slices.Contains(list.Records, r) })
	if len(lost) == 0 && !noted {
		return nil
	}
	var names []string
	for _, r := range lost {
		names = append(names, r.Description)
	}
	rb.Log.Error("security changes may be among the lost writes",
		"records", names, "witness", w.Name, "trusted", w.Trusted, "remedy", command.LostSecurityRemedy)
	list.Records = append(list.Records, lost...)
	if len(list.Records) > lossreport.RecordsPerReport {
		list.Records, list.Truncated = list.Records[:lossreport.RecordsPerReport], true
	}
	return rb.gate.SubmitOwn(&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingLostSecurity, Value: bytesutil.MustJSON(list)}}})
}
