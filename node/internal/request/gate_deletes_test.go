package request

import "testing"

func TestDeleteBudget_BoundsRememberedResults(t *testing.T) {
	const reserve = 16 << 20
	var b DeleteBudget
	admitted := 0
	for admitted < reserve && b.takeResult(reserve/4, reserve) {
		admitted++
	}
	if admitted != 1024 {
		t.Errorf("%d results were admitted below half of the reserve, want 1024", admitted)
	}
	if !b.takeResult(reserve, reserve) || !b.takeResult(reserve/4, reserve) {
		t.Error("results are still refused after the disk has recovered")
	}
}
