package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// listLostRecords logs the security changes that w has and the cluster lacks, and adds them to command.LostSecurity.
func (rb *rollbackDetector) listLostRecords(ctx context.Context, w command.Witness) error {
	select {
	case rb.turn <- struct{}{}:
		defer func() { <-rb.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	v, err := rb.state.View()
	if err != nil {
		return err
	}
	list, listErr := command.ReadLostSecurity(v)
	lost, err := w.Records.LostIn(v, w.Revision)
	v.Close()
	lost = slices.DeleteFunc(lost, func(r command.LostRecord) bool { return slices.Contains(list.Records, r) })
	if err = cmp.Or(err, listErr); err != nil || len(lost) == 0 {
		return err
	}
	var names []string
	for _, r := range lost {
		names = append(names, r.Description)
	}
	rb.log.Error("security changes may be among the lost writes", "records", names, "witness", w.Name, "remedy", command.LostSecurityRemedy)
	if list.Records = append(list.Records, lost...); len(list.Records) > command.RecordsPerReport {
		list.Records, list.Truncated = list.Records[:command.RecordsPerReport], true
	}
	return rb.gate.submitOwn(&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingLostSecurity, Value: bytesutil.MustJSON(list)}}})
}
