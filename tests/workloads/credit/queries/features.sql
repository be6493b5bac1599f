SELECT debt, district_risk, trade_risk, defaulted
FROM loans JOIN total_debts USING (person) JOIN 'districts.csv' USING (district) JOIN 'trades.csv' USING (trade)
ORDER BY person;
